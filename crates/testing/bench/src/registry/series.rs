//! Registering schemas one by one, next to producing their records one by one to a topic like `_schemas`.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::orders::{avro_schema, keyed_batch, stored_version};
use crate::{
    dev::{Dev, append},
    http::{field, quoted},
    pairs::{Aim, Line, Rounds, Side},
};

const SCHEMAS: u32 = 300;
/// The versions of a subject. All but the first are checked against the one before.
const VERSIONS: u32 = 10;

pub(super) fn run(dev: &Dev, rounds: usize) -> Result<Vec<Line>> {
    let (mut http, mut connection) = (dev.http()?, dev.connect()?);
    let configs = [("cleanup.policy", "compact"), ("flush.messages", "1")];
    let topic = connection.create_topic_with("like-schemas", 1, &configs)?;
    let (mut passes, mut last_id) = (0, 0);
    let measured = Rounds::measure("registering", rounds, |side| {
        passes += 1;
        let numbers = passes * SCHEMAS..(passes + 1) * SCHEMAS;
        let subject = |number: u32| format!("series-{}-value", number / VERSIONS);
        let (mut ids, begin) = (Vec::new(), Instant::now());
        for number in numbers.clone() {
            if side == Side::Measured {
                ids.push(http.register(&subject(number), "AVRO", &avro_schema(number))?);
            } else {
                let record = stored_version(&subject(number), number % VERSIONS + 1, number);
                append(&mut connection, &topic, &keyed_batch(&[record]))?;
            }
        }
        let seconds = begin.elapsed().as_secs_f64();
        for (number, id) in numbers.zip(ids) {
            ensure!(id > last_id, "the id {id} comes after {last_id}");
            last_id = id;
            let answer = http.get(&format!("/subjects/{}/versions/{}", subject(number), number % VERSIONS + 1))?;
            let has_id = field(answer, "id") == Some(&id.to_string());
            ensure!(has_id && answer.contains(&quoted(&avro_schema(number))), "the version of id {id} is {answer}");
        }
        Ok([seconds * 1e6 / f64::from(SCHEMAS)])
    })?;
    Ok(vec![measured.line(0, "registering / producing, one by one: µs for each", Aim::AtMost(3.0))])
}
