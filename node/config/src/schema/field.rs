//! Typed access to checked values: the fields of the structs that the schema declares.

use std::net::Ipv4Addr;
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;

use node_common::alerts::AlertFormat;
use node_common::targets::Sasl;
use node_common::{CacheSize, ScrubMode, Shortage};
use node_planner::RoutingStrategy;
use raft_types::records::{AdminRole, StorageClass, Versioning};

use crate::schema::Kind;
use crate::schema::classes::CompressionLevel;
use crate::schema::targets::TargetType;
use crate::schema::tree::{Section, Value};
use crate::values::backend_secrets::CredentialSource;
use crate::values::forms::ListenAddr;
use crate::values::logging::{LogFormat, LogLevel};
use crate::values::provider::Provider;
use crate::values::secret::Secret;
use crate::values::server::{HttpProtocols, RootAnswer, TlsVersion};
use crate::values::storage::{BackendType, EncryptionMode, Sharing};

/// The value of one key, with its path for messages. Dereferences to the value, which is a placeholder if
/// the key is absent or invalid.
pub(crate) struct Entry<T> {
    inner: T,
    key_path: String,
    given: bool,
    valid: bool,
}

impl<T: FieldType> Entry<T> {
    pub(crate) fn read(section: &Section, key: &str) -> Self {
        Self {
            inner: T::read(section, key),
            key_path: section.path_of(key),
            given: section.gives(key),
            valid: section.value(key).is_some(),
        }
    }
}

impl<T> Entry<T> {
    /// The dotted path of the key.
    pub(crate) fn path(&self) -> &str {
        &self.key_path
    }

    /// Whether the file sets the key, to a valid value or not.
    pub(crate) fn is_given(&self) -> bool {
        self.given
    }

    /// The path, if the file sets the key.
    pub(crate) fn given_at(&self) -> Option<&str> {
        self.given.then_some(self.path())
    }

    /// The path, if the file does not set the key.
    pub(crate) fn missing_at(&self) -> Option<&str> {
        (!self.given).then_some(self.path())
    }

    /// Whether the file sets the key to an invalid value, which has been reported already.
    pub(crate) fn is_wrong(&self) -> bool {
        self.given && !self.valid
    }

    /// The value, unless it is a placeholder.
    pub(crate) fn checked(&self) -> Option<&T> {
        self.valid.then_some(&self.inner)
    }
}

impl<T: Clone> Entry<T> {
    /// A copy of the value or its placeholder.
    pub(crate) fn value(&self) -> T {
        self.inner.clone()
    }
}

impl<T> Deref for Entry<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

/// The struct of a section's keys; implemented by `section!`.
pub(crate) trait FromSection {
    fn from_section(section: &Section) -> Self;
}

/// A type that a key can be declared with.
pub(crate) trait FieldType {
    /// The forms that it can be read from.
    const KIND: Kind;
    /// Whether it can represent an absent key.
    const OPTIONAL: bool = false;
    /// The accepted words, if it is a choice.
    const WORDS: &'static [&'static str] = &[];

    /// Reads the key, or returns a placeholder if it is absent or invalid.
    fn read(section: &Section, key: &str) -> Self;
}

impl<T: FieldType> FieldType for Option<T> {
    const KIND: Kind = T::KIND;
    const OPTIONAL: bool = true;

    fn read(section: &Section, key: &str) -> Self {
        section.value(key).map(|_| T::read(section, key))
    }
}

impl<T: FromSection> FieldType for T {
    const KIND: Kind = Kind::Section;
    const OPTIONAL: bool = true;

    fn read(section: &Section, key: &str) -> Self {
        T::from_section(&section.section(key))
    }
}

/// A list of sections.
pub(crate) type List<T> = Vec<Entry<T>>;

impl<T: FromSection> FieldType for List<T> {
    const KIND: Kind = Kind::Sections;
    const OPTIONAL: bool = true;

    fn read(section: &Section, key: &str) -> Self {
        let entry = |item: &Section| Entry {
            inner: T::from_section(item),
            key_path: item.path.clone(),
            given: true,
            valid: true,
        };
        section.sections(key).iter().map(entry).collect()
    }
}

/// Implements `FieldType` for scalars and choices. The value after `else` is the placeholder.
macro_rules! field_types {
    ($($ty:ty: $kind:ident { $($pattern:pat => $value:expr),+ } else $placeholder:expr;)+) => {
        $(field_types!(@impl $ty, $kind, [], $placeholder, $($pattern => $value),+);)+
    };
    ($($ty:ty { $($word:literal => $variant:ident),+ } else $placeholder:ident;)+) => {
        $(field_types!(
            @impl $ty, Choice, [$($word),+], Self::$placeholder, $(Value::Choice($word) => Self::$variant),+
        );)+
    };
    (@impl $ty:ty, $kind:ident, $words:expr, $placeholder:expr, $($pattern:pat => $value:expr),+) => {
        impl FieldType for $ty {
            const KIND: Kind = Kind::$kind;
            const WORDS: &'static [&'static str] = &$words;

            fn read(section: &Section, key: &str) -> Self {
                match section.value(key) {
                    $(Some($pattern) => $value,)+
                    _ => $placeholder,
                }
            }
        }
    };
}

field_types! {
    bool: Flag { Value::Flag(flag) => *flag } else false;
    u64: Number { Value::Count(n) | Value::Size(n) => *n } else 0;
    u32: Number { Value::Count(n) | Value::Size(n) => Self::try_from(*n).unwrap_or_default() } else 0;
    usize: Number { Value::Count(n) | Value::Size(n) => Self::try_from(*n).unwrap_or_default() } else 0;
    CacheSize: SizeOrAuto { Value::Choice(_) => Self::Auto, Value::Size(n @ 1..) => Self::Bytes(*n) } else Self::Off;
    f64: Ratio { Value::Ratio(ratio) => *ratio } else 0.0;
    Duration: Time { Value::Time(time) => *time } else Self::ZERO;
    String: Text { Value::Text(text) => text.clone() } else Self::new();
    PathBuf: Path { Value::Text(text) => Self::from(text) } else Self::new();
    Secret: Secret { Value::Secret(secret) => secret.clone() } else Self::new(String::new());
    ListenAddr: Address { Value::Address(address) => address.clone() } else (Ipv4Addr::LOCALHOST, 0).into();
    Vec<String>: Texts { Value::Texts(texts) => texts.clone() } else Self::new();
    RootAnswer: Flag { Value::Flag(true) => Self::Health } else Self::S3;
    HttpProtocols: Flag { Value::Flag(true) => Self::Http1AndHttp2 } else Self::Http1;
    Sharing: Flag { Value::Flag(true) => Self::Shared } else Self::NodeLocal;
    Shortage: Flag { Value::Flag(true) => Self::Refused } else Self::Recorded;
    // An invalid value is reported; even if it were not, nothing would be stored unencrypted.
    EncryptionMode: Flag { Value::Flag(false) => Self::Off } else Self::On;
}

field_types! {
    AdminRole { "viewer" => Viewer, "operator" => Operator, "admin" => Admin } else Viewer;
    AlertFormat {
        "slack" => Slack, "mattermost" => Mattermost, "discord" => Discord, "ntfy" => Ntfy, "json" => Json
    } else Json;
    BackendType { "fs" => Fs, "s3" => S3, "memory" => Memory, "node" => Node } else Fs;
    CompressionLevel { "fastest" => Fastest, "default" => Default, "better" => Better, "best" => Best } else Default;
    CredentialSource { "static" => Static, "default_chain" => DefaultChain } else Static;
    LogFormat { "json" => Json, "text" => Text, "console" => Text } else Json;
    LogLevel { "trace" => Trace, "debug" => Debug, "info" => Info, "warn" => Warn, "error" => Error } else Info;
    Provider {
        "aws" => Aws, "r2" => R2, "b2" => B2, "oci" => Oci, "gcs" => Gcs, "wasabi" => Wasabi, "hetzner" => Hetzner,
        "scaleway" => Scaleway, "minio" => Minio, "garage" => Garage, "e2" => E2, "ibm" => Ibm
    } else Aws;
    ScrubMode { "auto" => Auto, "full" => Full, "sample" => Sample } else Auto;
    RoutingStrategy { "pack" => Pack, "spread" => Spread, "cheapest" => Cheapest } else Pack;
    StorageClass {
        "STANDARD" => Standard, "EXPRESS_ONEZONE" => ExpressOnezone, "FSX_OPENZFS" => FsxOpenzfs,
        "OUTPOSTS" => Outposts, "SNOW" => Snow, "REDUCED_REDUNDANCY" => ReducedRedundancy,
        "INTELLIGENT_TIERING" => IntelligentTiering, "STANDARD_IA" => StandardIa, "ONEZONE_IA" => OnezoneIa,
        "GLACIER_IR" => GlacierIr, "GLACIER" => Glacier, "DEEP_ARCHIVE" => DeepArchive
    } else Standard;
    Versioning { "enabled" => Enabled, "suspended" => Suspended } else Enabled;
    Sasl { "plain" => Plain, "scram-sha-256" => ScramSha256, "scram-sha-512" => ScramSha512 } else Plain;
    TargetType { "s3" => S3, "webhook" => Webhook, "nats" => Nats, "kafka" => Kafka } else S3;
    TlsVersion { "1.2" => V1_2, "1.3" => V1_3 } else V1_2;
}
