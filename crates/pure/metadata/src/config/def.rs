//! The definition of a config: its type, default and valid values, how it can be changed, and whether Milena supports
//! it.
//!
//! Source: Kafka `ConfigDef.ConfigKey`; `DynamicBrokerConfig` for [`Mode`].

/// One config of one kind of resource.
#[derive(Debug)]
pub struct ConfigDef {
    /// The name, unique for its kind of resource.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default as text; `None` is Kafka's null, for a config that is unset by default.
    pub default: Option<&'static str>,
    /// The values that are accepted.
    pub valid: Valid,
    /// How it can be changed.
    pub mode: Mode,
    /// Whether Milena supports it.
    pub status: Status,
    /// Where it comes from.
    pub origin: Origin,
    /// What it means, in one or two sentences of Markdown.
    pub doc: &'static str,
    /// The broker configs that apply when the resource has no value of its own; the first one that is set wins.
    pub synonyms: &'static [Synonym],
}

impl ConfigDef {
    /// Whether its values must never be shown.
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Whether a value has a secret in it that a message would repeat, because this config is not for secrets. Milena
    /// repeats no text of a config without effect, such as a URL with a token.
    pub fn is_misplaced_secret(&self, value: &str) -> bool {
        let is_unread = self.is_unread() && matches!((self.kind, self.valid), (Kind::String, Valid::Any));
        !self.is_sensitive() && !is_unread && security::secret::may_be_in(value)
    }

    /// Whether Milena accepts its value and does not use it.
    pub fn is_unread(&self) -> bool {
        matches!(self.status, Status::NoEffectYet | Status::NotNeeded)
    }

    /// Whether only a restart changes it.
    pub fn is_read_only(&self) -> bool {
        self.mode == Mode::ReadOnly
    }
}

/// What a config belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceType {
    /// A topic, by name.
    Topic,
    /// A broker, by id; with an empty name, the default for all brokers.
    Broker,
    /// A subscription to client metrics (KIP-714), by name.
    ClientMetrics,
    /// A group, by id.
    Group,
}

impl ResourceType {
    /// The resource with this code in requests and metadata records; `None` if it has no configs.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Topic, Self::Broker, Self::ClientMetrics, Self::Group].into_iter().find(|r| r.code() == code)
    }

    /// The code in requests and metadata records (Kafka `ConfigResource.Type`).
    pub fn code(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    /// Kafka's name for it in messages.
    pub fn word(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::ClientMetrics => "client metrics",
            Self::Group => "group",
        }
    }
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`, in any case.
    Boolean,
    /// Any text, without surrounding whitespace.
    String,
    /// 32 bits, signed.
    Int,
    /// 16 bits, signed.
    Short,
    /// 64 bits, signed.
    Long,
    /// A decimal number.
    Double,
    /// Texts separated by commas.
    List,
    /// The name of a Java class.
    Class,
    /// Text that is never shown.
    Password,
}

impl Kind {
    /// The code in DescribeConfigs. Unknown configs have 0.
    pub fn code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::String => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Kafka's name for the type in messages.
    pub fn word(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// Which values a config accepts, in addition to having the right type.
#[derive(Clone, Copy, Debug)]
pub enum Valid {
    /// Every value of the type.
    Any,
    /// A number, at least this.
    AtLeast(i64),
    /// A number in this range, including both ends.
    Between(i64, i64),
    /// A decimal number in this range, including both ends.
    Fraction(f64, f64),
    /// One of these texts.
    OneOf(&'static [&'static str]),
    /// One of these texts, in any case.
    OneOfAnyCase(&'static [&'static str]),
    /// Any text that is not empty.
    NonEmpty,
    /// -1, or 1 to 9.
    GzipLevel,
    /// A list of anything. Duplicates are dropped, as in every list below.
    AnyList,
    /// A list of at least one element.
    NonEmptyList,
    /// A list of some of these.
    ListOf(&'static [&'static str]),
    /// A list of at least one of these.
    NonEmptyListOf(&'static [&'static str]),
    /// A list of `id@host:port`.
    Voters,
    /// A list of `host:port`.
    BootstrapServers,
    /// A list of `partition:broker`, or `*` alone.
    ThrottledReplicas,
    /// `earliest`, `latest`, or `by_duration:` and an ISO 8601 duration that is not negative.
    OffsetReset,
}

/// How a config can be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// By a restart with another file.
    ReadOnly,
    /// At run time, for one broker or for all.
    ClusterWide,
    /// At run time, for one broker.
    PerBroker,
    /// At run time, for one listener of one broker: with the prefix `listener.name.<listener>.`.
    PerListener,
    /// At run time, on its topic, group or subscription.
    Resource,
}

/// Whether Milena supports a config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It works as in Apache Kafka.
    Works,
    /// It has no effect yet, and that is harmless. In a file it is accepted with a warning; clients can only set it to
    /// its default.
    NoEffectYet,
    /// Nothing in Milena depends on it, and its `doc` says why. Every valid value is accepted.
    NotNeeded,
    /// It has no effect yet, and ignoring it would be unsafe. Any value other than the default is refused.
    WouldBreakAPromise,
}

/// Where a config comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// Apache Kafka, with documentation.
    Kafka,
    /// Apache Kafka, without documentation.
    Internal,
    /// Milena.
    Milena,
}

/// A broker config that is the default for a topic or group config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The broker config.
    pub name: &'static str,
    /// The factor to multiply its value by; 1 for values that are not numbers.
    pub factor: i64,
}

impl Synonym {
    pub(super) const fn same(name: &'static str) -> Self {
        Self { name, factor: 1 }
    }

    pub(super) const fn minutes(name: &'static str) -> Self {
        Self { name, factor: 60 * 1000 }
    }

    pub(super) const fn hours(name: &'static str) -> Self {
        Self { name, factor: 60 * 60 * 1000 }
    }
}
