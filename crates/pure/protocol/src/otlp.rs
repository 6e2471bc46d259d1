//! Reads the gauges and sums in OpenTelemetry's `MetricsData`, and gives them names that Prometheus takes.
//!
//! Source: opentelemetry-proto, `metrics.proto` and `common.proto`.

/// The most points of one push.
const POINTS_MAX: usize = 10_000;

/// A point with longer names, or with more labels, is dropped.
const NAME_BYTES_MAX: usize = 300;
const VALUE_BYTES_MAX: usize = 1000;
const LABELS_MAX: usize = 16;

/// The labels that the broker gives each point. A client cannot set them.
pub const OWN_LABELS: [&str; 3] = ["client_id", "client_instance_id", "user"];

/// How the names of Kafka's clients begin. All others get `client_` in front, so that no client can add to a metric of
/// the brokers or of another program.
const OF_CLIENTS: [&str; 5] = ["kafka_producer_", "kafka_consumer_", "kafka_admin_", "kafka_stream_", "kafka_client_"];

/// Prometheus names the target of a scrape with these labels.
const OF_TARGETS: [&str; 2] = ["job", "instance"];

/// A name and a value.
pub type Label = (Box<str>, Box<str>);

/// One series of a client.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    pub name: Box<str>,
    /// Sorted by name.
    pub labels: Box<[Label]>,
    pub value: f64,
    /// Whether it is a total that only grows.
    pub is_counter: bool,
}

impl Point {
    /// At least what it takes in memory, and about what it takes on a page.
    #[must_use]
    pub fn bytes(&self) -> usize {
        100 + self.name.len() + self.labels.iter().map(|(name, value)| 64 + name.len() + value.len()).sum::<usize>()
    }
}

/// The bytes are not `MetricsData`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable;

/// The value of a field of Protobuf.
#[derive(Clone, Copy)]
enum Field<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

fn varint(bytes: &mut &[u8]) -> Result<u64, Unreadable> {
    let len = bytes.iter().take(10).position(|byte| byte & 0x80 == 0).ok_or(Unreadable)? + 1;
    Ok(take(bytes, len as u64)?.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

fn take<'a>(bytes: &mut &'a [u8], len: u64) -> Result<&'a [u8], Unreadable> {
    bytes.split_off(..usize::try_from(len).map_err(|_| Unreadable)?).ok_or(Unreadable)
}

/// Calls `see` with the number and the value of each field of a message.
fn fields<'a>(
    mut bytes: &'a [u8],
    mut see: impl FnMut(u64, Field<'a>) -> Result<(), Unreadable>,
) -> Result<(), Unreadable> {
    let bytes = &mut bytes;
    while !bytes.is_empty() {
        let tag = varint(bytes)?;
        let field = match tag & 7 {
            _ if tag < 8 => return Err(Unreadable),
            0 => Field::Varint(varint(bytes)?),
            1 => Field::Fixed64(u64::from_le_bytes(take(bytes, 8)?.try_into().map_err(|_| Unreadable)?)),
            2 => varint(bytes).and_then(|len| take(bytes, len)).map(Field::Bytes)?,
            5 => take(bytes, 4).map(|_| Field::Fixed32)?,
            _ => return Err(Unreadable),
        };
        see(tag >> 3, field)?;
    }
    Ok(())
}

/// Calls `see` with each message in a repeated field.
fn each<'a>(
    bytes: &'a [u8],
    number: u64,
    mut see: impl FnMut(&'a [u8]) -> Result<(), Unreadable>,
) -> Result<(), Unreadable> {
    fields(bytes, |own, field| match field {
        Field::Bytes(message) if own == number => see(message),
        _ => Ok(()),
    })
}

/// A name of letters, digits and `_`. Prometheus keeps those that begin with `__` for itself.
fn name_of(bytes: &[u8]) -> Option<Box<str>> {
    let bytes = bytes.strip_prefix(b"org.apache.").unwrap_or(bytes);
    let char_of = |byte: &u8| if byte.is_ascii_alphanumeric() { char::from(*byte) } else { '_' };
    (bytes.first()?.is_ascii_alphabetic() && bytes.len() <= NAME_BYTES_MAX).then(|| bytes.iter().map(char_of).collect())
}

/// The name of a `Metric` or a `KeyValue`.
fn name_in(message: &[u8]) -> Result<&[u8], Unreadable> {
    let mut name = &[][..];
    each(message, 1, |own| {
        name = own;
        Ok(())
    })?;
    Ok(name)
}

/// The name and the value of a `KeyValue`, if they can be a label.
fn label(bytes: &[u8]) -> Result<Option<Label>, Unreadable> {
    let (name, mut text) = (name_of(name_in(bytes)?), None);
    each(bytes, 2, |value| {
        fields(value, |number, field| {
            text = match (number, field) {
                (1, Field::Bytes(text)) => {
                    (text.len() <= VALUE_BYTES_MAX).then(|| String::from_utf8_lossy(text).into())
                }
                (2, Field::Varint(truth)) => Some((truth != 0).to_string()),
                (3, Field::Varint(number)) => Some(number.cast_signed().to_string()),
                (4, Field::Fixed64(bits)) => Some(f64::from_bits(bits).to_string()),
                // Arrays, maps, bytes and indexes into a string table.
                (5..=8, _) => None,
                _ => return Ok(()),
            };
            Ok(())
        })
    })?;
    Ok(name.zip(text.map(String::into_boxed_str)))
}

/// A `NumberDataPoint`, if it can be shown.
fn point(name: Option<&str>, is_counter: bool, bytes: &[u8]) -> Result<Option<Point>, Unreadable> {
    let (mut labels, mut value, mut is_whole) = (Vec::new(), None, true);
    fields(bytes, |number, field| {
        match (number, field) {
            (4, Field::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
            (6, Field::Fixed64(number)) => value = Some(number.cast_signed() as f64),
            (7, Field::Bytes(attribute)) => match label(attribute)? {
                Some((name, _)) if OWN_LABELS.contains(&&*name) || OF_TARGETS.contains(&&*name) => {}
                // To Prometheus, an empty label is none.
                Some((_, text)) if text.is_empty() => {}
                Some(label) if labels.len() < LABELS_MAX => labels.push(label),
                _ => is_whole = false,
            },
            _ => {}
        }
        Ok(())
    })?;
    labels.sort_by(|one, other| one.0.cmp(&other.0));
    labels.dedup_by(|one, other| one.0 == other.0);
    let both = name.zip(value).filter(|_| is_whole);
    Ok(both.map(|(name, value)| Point { name: name.into(), labels: labels.into(), value, is_counter }))
}

/// The fields of a `Metric` that can hold its points.
const GAUGE: u64 = 5;
const SUM: u64 = 7;
const HISTOGRAMS_AND_SUMMARY: [u64; 3] = [9, 10, 11];

/// Calls `see` with the number and the parts of the field that holds the points of a `Metric`. The fields form a
/// `oneof`, so a part is merged with the preceding ones of the same field, and replaces those of another.
fn data<'a>(metric: &'a [u8], mut see: impl FnMut(u64, &'a [u8]) -> Result<(), Unreadable>) -> Result<(), Unreadable> {
    let is_data = |number| [GAUGE, SUM].contains(&number) || HISTOGRAMS_AND_SUMMARY.contains(&number);
    let (mut last, mut count, mut replaced) = (0, 0_usize, 0);
    fields(metric, |number, field| {
        if is_data(number) && matches!(field, Field::Bytes(_)) {
            replaced = if number == last { replaced } else { count };
            (last, count) = (number, count + 1);
        }
        Ok(())
    })?;
    count = 0;
    fields(metric, |number, field| match field {
        Field::Bytes(part) if is_data(number) => {
            count += 1;
            if count > replaced { see(number, part) } else { Ok(()) }
        }
        _ => Ok(()),
    })
}

/// The points of a push whose names begin with one of `prefixes`, sorted and each once, and how many others it has.
///
/// # Errors
/// The bytes are not `MetricsData`.
pub fn read(bytes: &[u8], prefixes: &[String]) -> Result<(Vec<Point>, usize), Unreadable> {
    let (mut points, mut dropped) = (Vec::new(), 0);
    let mut metric = |metric| {
        let name = name_in(metric)?;
        let is_wanted = prefixes.iter().any(|prefix| name.starts_with(prefix.as_bytes()));
        let is_of_client = |name: &str| OF_CLIENTS.iter().any(|prefix| name.starts_with(prefix));
        let name = is_wanted.then(|| name_of(name)).flatten();
        let name = name.map(|name| if is_of_client(&name) { name } else { format!("client_{name}").into() });
        let (mut is_total, mut grows) = (false, false);
        data(metric, |kind, part| {
            fields(part, |number, field| {
                match (kind, number, field) {
                    (SUM, 2, Field::Varint(temporality)) => is_total = temporality == 2,
                    (SUM, 3, Field::Varint(is_monotonic)) => grows = is_monotonic != 0,
                    _ => {}
                }
                Ok(())
            })
        })?;
        data(metric, |kind, part| {
            each(part, 1, |bytes| {
                let name = name.as_deref().filter(|_| points.len() < POINTS_MAX);
                let point = if matches!(kind, GAUGE | SUM) { point(name, is_total && grows, bytes)? } else { None };
                match point {
                    Some(point) => points.push(point),
                    None => dropped += 1,
                }
                Ok(())
            })
        })
    };
    each(bytes, 1, |resource| each(resource, 2, |scope| each(scope, 2, &mut metric)))?;
    // Of equal ones, the last counts.
    points.reverse();
    points.sort_by(|one, other| (&one.name, &one.labels).cmp(&(&other.name, &other.labels)));
    points.dedup_by(|one, other| (&one.name, &one.labels) == (&other.name, &other.labels));
    points.shrink_to_fit();
    Ok((points, dropped))
}

/// A name, labels and a value.
pub type Gauge<'a> = (&'a str, &'a [(&'a str, &'a str)], f64);

/// Writes `MetricsData` with these gauges, for tests and the fuzzer.
#[must_use]
pub fn build(gauges: &[Gauge<'_>]) -> Vec<u8> {
    let field = |number: u8, content: &[u8]| {
        let (mut bytes, mut len) = (vec![number << 3 | 2], content.len());
        while len >= 0x80 {
            bytes.push(len as u8 | 0x80);
            len >>= 7;
        }
        [&bytes, &[len as u8][..], content].concat()
    };
    let label =
        |(name, text): &(&str, &str)| [field(1, name.as_bytes()), field(2, &field(1, text.as_bytes()))].concat();
    let metric = |(name, labels, value): &Gauge<'_>| {
        let mut point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
        point.extend(labels.iter().flat_map(|one| field(7, &label(one))));
        field(2, &[field(1, name.as_bytes()), field(5, &field(1, &point))].concat())
    };
    field(1, &field(2, &gauges.iter().flat_map(metric).collect::<Vec<_>>()))
}
