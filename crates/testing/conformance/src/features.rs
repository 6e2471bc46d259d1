//! The rows of the table of clients. `suites/clients/README.md` explains what each feature requires.

/// All features, in the order of the table.
pub const FEATURES: &[&str] = &[
    "create",
    "describe",
    "alter",
    "delete",
    "none",
    "gzip",
    "snappy",
    "lz4",
    "zstd",
    "idempotent",
    "consume",
    "group",
    "resume",
    RESTART,
    "timestamp",
    "bad-name",
    "unknown-topic",
    "too-large",
];

/// The one feature that continues after a restart of the node.
pub const RESTART: &str = "restart";

/// The codecs, including `none`. Each is a feature, and also the name of the topic written with it.
pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// What Apache Kafka's programs must show in addition to the features.
pub const PROGRAMS: &[&str] = &["broker-api-versions", "get-offsets", "consumer-groups", "producer-perf-test"];
