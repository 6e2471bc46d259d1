//! Compares the OTLP reader with prost, on messages whose fields are repeated, shuffled and mixed with unknown ones.

use milena_protocol::{
    otlp::{self, Point},
    sorted::SortedMap,
};
use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
use prost::{Message, Oneof, encoding as wire};

#[derive(Clone, PartialEq, Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(oneof = "Data", tags = "5, 7, 9")]
    data: Option<Data>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Data {
    #[prost(message, tag = "5")]
    Gauge(Series),
    #[prost(message, tag = "7")]
    Sum(Series),
    #[prost(message, tag = "9")]
    Histogram(Series),
}

#[derive(Clone, PartialEq, Message)]
struct Series {
    #[prost(message, repeated, tag = "1")]
    samples: Vec<Sample>,
    #[prost(int32, tag = "2")]
    temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Sample {
    #[prost(oneof = "Number", tags = "4, 6")]
    number: Option<Number>,
    #[prost(message, repeated, tag = "7")]
    attributes: Vec<Attribute>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Number {
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(sfixed64, tag = "6")]
    Integer(i64),
}

#[derive(Clone, PartialEq, Message)]
struct Attribute {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AttributeValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AttributeValue {
    #[prost(oneof = "Scalar", tags = "1, 2, 3, 4, 7")]
    scalar: Option<Scalar>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Scalar {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(int64, tag = "3")]
    Integer(i64),
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(bytes, tag = "7")]
    Bytes(Vec<u8>),
}

type Encoded = BoxedStrategy<Vec<u8>>;

fn field<T: std::fmt::Debug + 'static>(
    tag: u32,
    encode: fn(u32, &T, &mut Vec<u8>),
    values: impl Strategy<Value = T> + 'static,
) -> Encoded {
    let encoded = move |value| {
        let mut out = Vec::new();
        encode(tag, &value, &mut out);
        out
    };
    values.prop_map(encoded).boxed()
}

/// A field that holds a message, which has some of these fields and of unknown ones.
fn message(tag: u32, known: impl Strategy<Value = Vec<u8>> + 'static) -> Encoded {
    let unknown = prop_oneof![
        field(20, wire::uint64::encode, any::<u64>()),
        field(21, wire::fixed32::encode, any::<u32>()),
        field(22, wire::fixed64::encode, any::<u64>()),
        field(1 << 28, wire::bytes::encode, vec(any::<u8>(), 0..3)),
    ];
    field(tag, wire::bytes::encode, vec(prop_oneof![6 => known, 1 => unknown], 1..5).prop_map(|all| all.concat()))
}

fn metric() -> Encoded {
    let scalar = prop_oneof![
        field(1, wire::string::encode, "[aé]{1,2}"),
        field(2, wire::bool::encode, any::<bool>()),
        field(3, wire::int64::encode, any::<i64>()),
        field(4, wire::double::encode, -1e9..1e9),
        field(7, wire::bytes::encode, Just(vec![1])),
    ];
    let sample = prop_oneof![
        field(4, wire::double::encode, -1e9..1e9),
        field(6, wire::sfixed64::encode, any::<i64>()),
        message(7, prop_oneof![field(1, wire::string::encode, "[a-c]"), message(2, scalar)]),
    ];
    let series = prop_oneof![
        message(1, sample),
        field(2, wire::int32::encode, 1..3),
        field(3, wire::bool::encode, any::<bool>()),
    ]
    .boxed();
    let name = field(1, wire::string::encode, "[a-c]");
    let data = prop_oneof![2 => message(5, series.clone()), 4 => message(7, series.clone()), 1 => message(9, series)];
    (name.clone(), vec(prop_oneof![3 => data, 1 => name], 1..4)).prop_map(|(a, b)| [a, b.concat()].concat()).boxed()
}

/// The `MetricsData` that has only this metric.
fn wrapped(metric: Vec<u8>) -> Vec<u8> {
    [2, 2, 1].into_iter().fold(metric, |inner, tag| {
        let mut outer = Vec::new();
        wire::bytes::encode(tag, &inner, &mut outer);
        outer
    })
}

fn label(attribute: Attribute) -> Option<otlp::Label> {
    let text = match attribute.value?.scalar? {
        Scalar::Text(text) => text,
        Scalar::Bool(value) => value.to_string(),
        Scalar::Integer(value) => value.to_string(),
        Scalar::Double(value) => value.to_string(),
        Scalar::Bytes(_) => return None,
    };
    (!attribute.name.is_empty()).then(|| (attribute.name.into(), text.into()))
}

fn expected(Metric { name, data }: Metric) -> (Vec<Point>, usize) {
    let (is_counter, samples) = match data {
        Some(Data::Gauge(series)) => (false, series.samples),
        Some(Data::Sum(series)) => (series.temporality == 2 && series.is_monotonic, series.samples),
        Some(Data::Histogram(series)) => return (Vec::new(), series.samples.len()),
        None => (false, Vec::new()),
    };
    let point = |sample: Sample| {
        let mut labels = sample.attributes.into_iter().map(label).collect::<Option<Vec<_>>>()?;
        labels.sort_by(|a, b| a.0.cmp(&b.0));
        labels.dedup_by(|a, b| a.0 == b.0);
        let value = match sample.number? {
            Number::Double(value) => value,
            Number::Integer(value) => value as f64,
        };
        Some(Point { name: format!("client_{name}").into(), labels: labels.into(), value, is_counter })
    };
    let (count, points) = (samples.len(), samples.into_iter().filter_map(point).collect::<Vec<_>>());
    let dropped = count - points.len();
    let mut last = SortedMap::new();
    for point in points {
        last.insert(point.labels.clone(), point);
    }
    (last.values().cloned().collect(), dropped)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_metric_is_read_as_prost_reads_it(bytes in metric(), cut: prop::sample::Index) {
        for bytes in [&bytes[..], &bytes[..cut.index(bytes.len()) + 1]] {
            let read = otlp::read(&wrapped(bytes.to_vec()), &[String::new()]);
            prop_assert_eq!(read.ok(), Metric::decode(bytes).ok().map(expected));
        }
    }
}
