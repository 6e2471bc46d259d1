//! Sample values for messages: any value that a version supports, including extremes.
//!
//! The caller provides the random numbers, so that a seed can be replayed, or a fuzzer's bytes can be used instead.

use super::{FieldSchema, Kind, Reflect, Scalar, Struct};
use crate::types::Uuid;

/// Returns a random number below its argument, which is never 0.
pub type Choose<'c> = dyn FnMut(u64) -> u64 + 'c;

/// Random numbers from a seed. The same seed gives the same numbers on every machine (SplitMix64).
pub fn choices(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut state = seed;
    move |bound| {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound
    }
}

/// Fills in each field that `version` has. The others keep their values.
pub fn fill(value: &mut dyn Struct, version: i16, choose: &mut Choose<'_>) {
    for (i, field) in value.schema().fields.iter().enumerate() {
        // A tagged field is not encoded if it has its default. That should happen often.
        let stays = !field.versions.contains(version) || (field.tag.is_some() && choose(3) == 0);
        if !stays {
            fill_field(value.field_mut(i), field, version, choose);
        }
    }
}

fn fill_field(value: &mut dyn Reflect, field: &FieldSchema, version: i16, choose: &mut Choose<'_>) {
    if field.is_nullable(version) && choose(4) == 0 {
        value.set(Scalar::Null).expect("what may be null is an Option");
    } else {
        fill_value(value, field.kind, version, choose);
    }
}

fn fill_value(value: &mut dyn Reflect, kind: Kind, version: i16, choose: &mut Choose<'_>) {
    let scalar = match kind {
        Kind::Array(element) => {
            let list = value.list_mut().expect("an array is a list");
            list.clear();
            for _ in 0..choose(4) {
                fill_value(list.push(), *element, version, choose);
            }
            return;
        }
        Kind::Struct(_) => return fill(value.struct_mut().expect("a struct is one"), version, choose),
        Kind::Bool => Scalar::Bool(choose(2) == 1),
        Kind::Float64 => Scalar::Float([0.0, -1.5, 1e300, f64::MIN_POSITIVE, f64::MAX][choose(5) as usize]),
        Kind::Uuid if choose(4) == 0 => Scalar::Uuid(Uuid::ZERO),
        Kind::Uuid => {
            Scalar::Uuid(Uuid((u128::from(choose(u64::MAX)) << 64 | u128::from(choose(u64::MAX))).to_be_bytes()))
        }
        Kind::String => Scalar::Bytes(text(choose).into_bytes()),
        Kind::Bytes | Kind::Records => {
            // Lengths around the point where a varint needs a second byte.
            let length = [0, 1, 7, 126, 127, 128, 300][choose(7) as usize];
            Scalar::Bytes((0..length).map(|_| choose(256) as u8).collect())
        }
        Kind::Int8 | Kind::Int16 | Kind::Uint16 | Kind::Int32 | Kind::Uint32 | Kind::Int64 => {
            let (min, max) = kind.bounds().expect("a type of whole numbers");
            Scalar::Int(match choose(8) {
                0 => min,
                1 => max,
                2 => 0,
                3 => (-1).max(min),
                4 | 5 => choose(100) as i64,
                // There are `max - min + 1` values, starting at `min`. For 64 bits that number wraps to 0, and any
                // value is valid.
                _ => match max.wrapping_sub(min).wrapping_add(1) as u64 {
                    0 => choose(u64::MAX) as i64,
                    count => min + choose(count) as i64,
                },
            })
        }
    };
    value.set(scalar).expect("a value of the field's own type");
}

fn text(choose: &mut Choose<'_>) -> String {
    match choose(8) {
        0 => String::new(),
        1 => "é😀\u{0}\"\\\n".to_owned(),
        2 => "long ".repeat(26 + choose(60) as usize),
        _ => (0..1 + choose(12)).map(|_| char::from(b'a' + choose(26) as u8)).collect(),
    }
}
