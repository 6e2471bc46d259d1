//! From the conditions of a query to the records that it has to read.
//!
//! The result may hold more than the query wants, never less: the engine checks each row again. Producers set
//! timestamps, so a time gives a first offset, and never a last one. A key does not tell its partition.
//!
//! Pure: no IO, no clock, no randomness.

use std::{collections::BTreeSet, ops::Range};

use datafusion::{
    arrow::datatypes::DataType,
    common::ScalarValue,
    logical_expr::{BinaryExpr, Cast, Expr, Operator, expr::InList},
};

use crate::rows::layout::Meta;

/// A range of fewer offsets is not worth a thread.
const PIECE_MIN: i64 = 16_384;

/// Records differ in size, so each thread gets several pieces from all over the topic.
const PIECES_PER_WORKER: i64 = 8;

/// The records of a partition that may meet a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) offsets: Range<i64>,
    /// The earliest timestamp, in milliseconds.
    pub(super) since: i64,
}

const ALL: Bounds = Bounds { offsets: i64::MIN..i64::MAX, since: i64::MIN };

/// `None` if no record of the partition meets all conditions.
pub(super) fn bounds(conditions: &[Expr], partition: i32) -> Option<Bounds> {
    conditions.iter().try_fold(ALL, |bounds, condition| both(Some(bounds), of(condition, partition)))
}

fn both(one: Option<Bounds>, other: Option<Bounds>) -> Option<Bounds> {
    let (one, other) = (one?, other?);
    let offsets = one.offsets.start.max(other.offsets.start)..one.offsets.end.min(other.offsets.end);
    (!offsets.is_empty()).then_some(Bounds { offsets, since: one.since.max(other.since) })
}

fn either(one: Option<Bounds>, other: Option<Bounds>) -> Option<Bounds> {
    let (Some(one), Some(other)) = (&one, &other) else { return one.or(other) };
    let offsets = one.offsets.start.min(other.offsets.start)..one.offsets.end.max(other.offsets.end);
    Some(Bounds { offsets, since: one.since.min(other.since) })
}

fn of(condition: &Expr, partition: i32) -> Option<Bounds> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            both(of(left, partition), of(right, partition))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            either(of(left, partition), of(right, partition))
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (&**left, op.swap()) {
            (Expr::Literal(..), Some(swapped)) => compare(right, swapped, left, partition),
            _ => compare(left, *op, right, partition),
        },
        Expr::InList(InList { expr, list, negated: false }) => {
            list.iter().map(|item| compare(expr, Operator::Eq, item, partition)).fold(None, either)
        }
        Expr::InList(InList { expr, list, negated: true }) => {
            list.iter().map(|item| compare(expr, Operator::NotEq, item, partition)).fold(Some(ALL), both)
        }
        _ => Some(ALL),
    }
}

fn compare(left: &Expr, operator: Operator, right: &Expr, partition: i32) -> Option<Bounds> {
    let Expr::Literal(value, _) = right else { return Some(ALL) };
    if is(left, Meta::Timestamp) {
        let has_start = matches!(operator, Operator::Gt | Operator::GtEq | Operator::Eq);
        return Some(Bounds { since: millis(value).filter(|_| has_start).unwrap_or(i64::MIN), ..ALL });
    }
    let number = match value {
        ScalarValue::Int32(Some(number)) => i64::from(*number),
        ScalarValue::Int64(Some(number)) => *number,
        _ => return Some(ALL),
    };
    let range = match operator {
        Operator::Eq => number..number.saturating_add(1),
        Operator::Gt => number.saturating_add(1)..i64::MAX,
        Operator::GtEq => number..i64::MAX,
        Operator::Lt => i64::MIN..number,
        Operator::LtEq => i64::MIN..number.saturating_add(1),
        Operator::NotEq if is(left, Meta::Partition) && number == i64::from(partition) => return None,
        _ => return Some(ALL),
    };
    if is(left, Meta::Partition) {
        range.contains(&partition.into()).then_some(ALL)
    } else if is(left, Meta::Offset) {
        both(Some(ALL), Some(Bounds { offsets: range, ..ALL }))
    } else {
        Some(ALL)
    }
}

fn is(expr: &Expr, meta: Meta) -> bool {
    match expr {
        Expr::Column(column) => column.name == meta.name(),
        // These casts keep the value: `exact` has hidden those that do not.
        Expr::Cast(Cast { expr, field }) => match (meta, field.data_type()) {
            (Meta::Partition, DataType::Int64) | (Meta::Timestamp, DataType::Timestamp(..)) => is(expr, meta),
            (Meta::Key, DataType::Utf8View | DataType::LargeUtf8) => is(expr, meta),
            _ => false,
        },
        _ => false,
    }
}

fn millis(time: &ScalarValue) -> Option<i64> {
    match time {
        ScalarValue::TimestampSecond(Some(seconds), _) => seconds.checked_mul(1000),
        ScalarValue::TimestampMillisecond(millis, _) => *millis,
        ScalarValue::TimestampMicrosecond(Some(micros), _) => Some(micros.div_euclid(1000)),
        ScalarValue::TimestampNanosecond(Some(nanos), _) => Some(nanos.div_euclid(1_000_000)),
        _ => None,
    }
}

/// The only keys that meet all conditions, as `kafka_key` shows them. `None` if any key may.
pub(super) fn keys(conditions: &[Expr]) -> Option<BTreeSet<String>> {
    conditions.iter().filter_map(keys_of).min_by_key(BTreeSet::len)
}

fn keys_of(condition: &Expr) -> Option<BTreeSet<String>> {
    let text = |expr: &Expr| Some(expr.as_literal()?.try_as_str()??.to_owned());
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => keys_of(left).or_else(|| keys_of(right)),
            Operator::Or => Some(&keys_of(left)? | &keys_of(right)?),
            Operator::Eq if is(left, Meta::Key) => Some([text(right)?].into()),
            Operator::Eq if is(right, Meta::Key) => Some([text(left)?].into()),
            _ => None,
        },
        Expr::InList(InList { expr, list, negated: false }) if is(expr, Meta::Key) => list.iter().map(text).collect(),
        _ => None,
    }
}

/// The offsets of a partition.
pub(super) type Piece = (i32, Range<i64>);

/// Shares ranges out among at most `workers` threads, and at least one.
pub(super) fn share(ranges: &[Piece], workers: usize) -> Vec<Vec<Piece>> {
    let total = ranges.iter().fold(0_i64, |total, (_, range)| total.saturating_add(range.end - range.start));
    let workers = (workers as i64).min(total / PIECE_MIN).max(1);
    let size = if workers == 1 { i64::MAX } else { (total / (workers * PIECES_PER_WORKER)).max(PIECE_MIN) };
    let mut shares = vec![(0_i64, Vec::new()); workers as usize];
    for (partition, range) in ranges {
        let len = range.end - range.start;
        let count = len / size + i64::from(len % size > 0);
        let at = |index: i64| range.start + (i128::from(len) * i128::from(index) / i128::from(count)) as i64;
        for piece in (0..count).map(|index| at(index)..at(index + 1)) {
            let (load, pieces) = shares.iter_mut().min_by_key(|(load, _)| *load).expect("there is a worker");
            *load = load.saturating_add(piece.end - piece.start);
            pieces.push((*partition, piece));
        }
    }
    shares.into_iter().map(|(_, pieces)| pieces).collect()
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::{col, lit};
    use proptest::prelude::*;

    use super::*;

    /// A condition, and what it says about a partition, an offset and a timestamp.
    type Condition = (Expr, Box<dyn Fn([i64; 3]) -> bool>);

    #[derive(Clone, Debug)]
    enum Tree {
        Compare { column: usize, operator: usize, value: i64, is_swapped: bool },
        In { column: usize, values: Vec<i64>, is_negated: bool },
        Both(Box<Tree>, Box<Tree>),
        Either(Box<Tree>, Box<Tree>),
    }

    fn trees() -> impl Strategy<Value = Tree> {
        let leaf = prop_oneof![
            (0..3_usize, 0..6_usize, -1..5_i64, any::<bool>()).prop_map(|(column, operator, value, is_swapped)| {
                Tree::Compare { column, operator, value, is_swapped }
            }),
            (0..3_usize, prop::collection::vec(0..4_i64, 1..3), any::<bool>())
                .prop_map(|(column, values, is_negated)| Tree::In { column, values, is_negated }),
        ];
        leaf.prop_recursive(3, 8, 2, |inner| {
            (inner.clone(), inner, any::<bool>()).prop_map(
                |(one, other, is_both)| if is_both { Tree::Both } else { Tree::Either }(one.into(), other.into()),
            )
        })
    }

    fn condition(tree: Tree) -> Condition {
        let named = |column: usize| col([Meta::Partition, Meta::Offset, Meta::Timestamp][column].name());
        let literal = |column: usize, value: i64| match column {
            2 => lit(ScalarValue::TimestampMicrosecond(Some(value * 1000), None)),
            _ => lit(value),
        };
        match tree {
            Tree::Compare { column, operator, value, is_swapped } => {
                let operators =
                    [Operator::Eq, Operator::NotEq, Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq];
                let holds = [i64::eq, i64::ne, i64::lt, i64::le, i64::gt, i64::ge][operator];
                let (mut left, mut right) = (named(column), literal(column, value));
                if is_swapped {
                    std::mem::swap(&mut left, &mut right);
                }
                let check = move |row: [i64; 3]| match is_swapped {
                    true => holds(&value, &row[column]),
                    false => holds(&row[column], &value),
                };
                (datafusion::logical_expr::binary_expr(left, operators[operator], right), Box::new(check))
            }
            Tree::In { column, values, is_negated } => (
                named(column).in_list(values.iter().map(|value| literal(column, *value)).collect(), is_negated),
                Box::new(move |row| values.contains(&row[column]) != is_negated),
            ),
            Tree::Both(one, other) => {
                let (one, other) = (condition(*one), condition(*other));
                (one.0.and(other.0), Box::new(move |row| one.1(row) && other.1(row)))
            }
            Tree::Either(one, other) => {
                let (one, other) = (condition(*one), condition(*other));
                (one.0.or(other.0), Box::new(move |row| one.1(row) || other.1(row)))
            }
        }
    }

    proptest! {
        #[test]
        fn bounds_hold_each_record_that_meets_the_condition(tree in trees()) {
            let (expr, holds) = condition(tree);
            for row @ [partition, offset, time] in (0..64).map(|n| [n / 16, n / 4 % 4, n % 4]).filter(|row| holds(*row)) {
                let found = bounds(std::slice::from_ref(&expr), partition as i32);
                prop_assert!(found.is_some_and(|it| it.offsets.contains(&offset) && it.since <= time), "{expr}: {row:?}");
            }
        }

        #[test]
        fn shares_have_each_offset_once(lens in prop::collection::vec(0..400_000_i64, 0..5), workers in 1..9_usize) {
            let ranges = (0..).zip(&lens).map(|(partition, len)| (partition, 7..7 + len)).collect::<Vec<_>>();
            let shares = share(&ranges, workers);
            prop_assert!((1..=workers).contains(&shares.len()));
            let mut pieces = shares.concat();
            pieces.sort_by_key(|(partition, range)| (*partition, range.start));
            for (partition, range) in ranges {
                let mut own = pieces.iter().filter(|piece| piece.0 == partition);
                prop_assert_eq!(own.try_fold(7, |at, piece| (piece.1.start == at).then_some(piece.1.end)), Some(range.end));
            }
        }
    }

    #[test]
    fn one_partition_keeps_all_workers_equally_busy() {
        let loads = share(&[(0, 0..1_000_000)], 4).into_iter().map(|pieces| pieces.len()).collect::<Vec<_>>();
        assert_eq!(loads, [8; 4]);
    }

    #[test]
    fn each_partition_gets_its_own_offsets() {
        let place = |partition: i32, from: i64| {
            col("kafka_partition").eq(lit(partition)).and(col("kafka_offset").gt_eq(lit(from)))
        };
        let conditions = [place(0, 5).or(place(2, 9)), col("amount").lt(lit(3_i64))];
        let starts = [0, 1, 2].map(|partition| bounds(&conditions, partition).map(|bounds| bounds.offsets.start));
        assert_eq!(starts, [Some(5), None, Some(9)]);
    }
}
