//! Properties of random schemas and values.

use proptest::{collection::vec, prelude::*, sample::select};

use super::{values::Only, *};
use crate::{
    PlainJson,
    avro::{
        self,
        encode::{write_bytes, write_long},
        resolution::Resolver,
        types::{Kind, Ty},
    },
};

/// Few names, so that they meet: as types, as fields and as keys.
const NAMES: [&str; 5] = ["A", "B", "n.A", "int", "map"];

fn text() -> impl Strategy<Value = String> {
    let leaves = [
        "'null'",
        "'int'",
        "'long'",
        "'double'",
        "'string'",
        "'bytes'",
        "{'type':'int','logicalType':'time-millis'}",
        "{'type':'long','logicalType':'timestamp-micros'}",
        "{'type':'fixed','name':'F','size':3,'logicalType':'decimal','precision':6,'scale':1}",
        "{'type':'enum','name':'n.E','symbols':['NaN','A']}",
    ];
    let any = select(leaves.map(String::from).to_vec()).prop_recursive(3, 12, 3, |inner| {
        let field = (select(&["A", "int", "map"][..]), inner.clone(), select(&["", ",'default':null"][..]));
        let field = field.prop_map(|(name, ty, default)| format!("{name} {ty}{default}"));
        prop_oneof![
            vec(inner.clone(), 1..5).prop_map(|branches| format!("[{}]", branches.join(","))),
            inner.clone().prop_map(|items| format!("{{'type':'array','items':{items}}}")),
            inner.prop_map(|values| format!("{{'type':'map','values':{values}}}")),
            (select(&NAMES[..3]), vec(field, 0..3))
                .prop_map(|(name, fields)| record(name, &fields.iter().map(String::as_str).collect::<Vec<_>>())),
        ]
    });
    any.prop_filter("not a schema", |text| avro::Schema::parse(&json(text), &[]).is_ok())
}

fn inner(text: &str) -> avro::Schema {
    avro::Schema::parse(&json(text), &[]).unwrap()
}

/// Writes a value in the shortest encoding, which is the one that the encoder has to find again.
fn write_value(ty: Ty<'_>, dice: &mut dyn FnMut(usize) -> usize, out: &mut Vec<u8>) {
    match ty.kind() {
        Kind::Int | Kind::Long => write_long(dice(200) as i64 - 100, out),
        Kind::Double => out.extend([0.1, -0.0, f64::NAN][dice(3)].to_le_bytes()),
        Kind::String | Kind::Bytes => write_bytes(["NaN", "A", "1", ""][dice(4)].as_bytes(), out),
        Kind::Fixed(_) => out.extend([[0, 1, 2], [127, 0, 0], [0xd7, 0x6d, 0xf8]][dice(3)]),
        Kind::Enum(_) => write_long(dice(2) as i64, out),
        Kind::Record(record) => record.fields.values().for_each(|field| write_value(ty.part(field.ty), dice, out)),
        Kind::Array(part) | Kind::Map(part) => {
            if dice(4) > 0 {
                out.push(2);
                if matches!(ty.kind, Kind::Map(_)) {
                    write_bytes(NAMES[dice(5)].as_bytes(), out);
                }
                write_value(ty.part(*part), dice, out);
            }
            out.push(0);
        }
        Kind::Union(union) => {
            let index = dice(union.branches.len());
            write_long(index as i64, out);
            write_value(ty.part(union.branches[index]), dice, out);
        }
        Kind::Null | Kind::Boolean | Kind::Float => {}
    }
}

proptest! {
    #[test]
    fn a_decoded_value_is_encoded_to_the_same_bytes(text in text(), dice in vec(any::<usize>(), 97)) {
        let (schema, types, mut dice) = (parse(&text), inner(&text), dice.iter().cycle());
        for _ in 0..20 {
            let mut bytes = Vec::new();
            write_value(types.root(), &mut |sides| dice.next().unwrap() % sides, &mut bytes);
            prop_assert!(schema.decode(&[], &bytes, &mut Only("A", PlainJson::new(&mut String::new()))).is_ok());
            prop_assert_eq!(encode(&schema, &decode(&schema, &bytes).unwrap()), Ok(bytes));
        }
    }

    #[test]
    fn any_bytes_are_refused_or_keep_their_value(text in text(), inputs in vec(vec(0..9_u8, 0..8), 9), noise: Vec<u8>) {
        let schema = parse(&text);
        for bytes in inputs.iter().chain([&noise]) {
            if let Ok(plain) = decode(&schema, bytes) {
                // Of two equal keys in a map, only one is left.
                let plain = crate::json::Node::parse(&plain).unwrap().to_string();
                let mut again = Vec::new();
                schema.encode(&[], &plain, &mut again).unwrap();
                prop_assert_eq!(decode(&schema, &again), Ok(plain));
            }
        }
    }

    #[test]
    fn printing_keeps_the_schema(text in text()) {
        let schema = parse(&text);
        prop_assert_eq!(parse(schema.text()).text().to_owned(), schema.text());
        prop_assert_eq!(parse(&schema.normalized()).normalized(), schema.normalized());
        prop_assert_eq!(backward(&parse(&schema.normalized()), &schema), []);
    }

    #[test]
    fn a_change_breaks_exactly_if_resolution_fails(old in text(), edit in 0..5_usize) {
        let edits =
            [("'int'}", "'long'}"), ("'int',", "'double',"), (",'default':null", ""), ("'A'", "'B'"), ("n.", "m.")];
        let new = old.replacen(edits[edit].0, edits[edit].1, 1);
        if let Ok(new_types) = avro::Schema::parse(&json(&new), &[]) {
            for (reader, writer) in [(&new_types, &inner(&old)), (&inner(&old), &new_types)] {
                let breaks = backward(&parse(reader.text()), &parse(writer.text())).iter().any(Change::breaks);
                prop_assert_eq!(Resolver::default().can_read(reader.root(), writer.root()).ok(), Some(!breaks));
            }
        }
    }
}
