//! The metrics that a client pushes. Each name must be one that Prometheus takes, and no series may appear twice.

use protocol::otlp::{self, OWN_LABELS};

use crate::decoding;

/// Reads the points.
pub fn run(input: &[u8]) {
    let Ok((points, _)) = decoding("metrics", input.len(), || otlp::read(input, &[String::new()])) else { return };
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.chars().all(|char| char.is_ascii_alphanumeric() || char == '_')
    };
    for point in &points {
        assert!(is_name(&point.name), "{point:?}");
        assert!(point.labels.iter().all(|(name, _)| is_name(name) && !OWN_LABELS.contains(&&**name)), "{point:?}");
        assert!(point.labels.is_sorted_by(|one, next| one.0 < next.0), "{point:?}");
    }
    assert!(points.is_sorted_by(|one, next| (&one.name, &one.labels) < (&next.name, &next.labels)));
}

/// Pushes with labels, and with names that have to change.
pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        otlp::build(&[("org.apache.kafka.producer.record.send.total", &[("topic", "t"), ("node-id", "1")], 3.0)]),
        otlp::build(&[("a.b", &[("user", "root"), ("x.y", "1"), ("x_y", "2")], 1.0), ("a_b", &[("x_y", "1")], 2.0)]),
        otlp::build(&[("1", &[], f64::NAN), ("a", &[("__name__", "\"\n")], f64::INFINITY)]),
    ]
}
