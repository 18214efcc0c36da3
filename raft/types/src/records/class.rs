//! Storage classes, and reference counts by class.

use std::fmt;

use super::{BlobRecord, ManifestRecord};
use crate::codec::{Problem, Raw, Value, numbered, record};

numbered! {
    /// An S3 storage class, ordered from warm to cold. The settings define where a class is stored.
    #[derive(Default)]
    pub enum StorageClass {
        /// `STANDARD`.
        #[default]
        0 => Standard,
        /// `EXPRESS_ONEZONE`.
        1 => ExpressOnezone,
        /// `FSX_OPENZFS`.
        2 => FsxOpenzfs,
        /// `OUTPOSTS`.
        3 => Outposts,
        /// `SNOW`.
        4 => Snow,
        /// `REDUCED_REDUNDANCY`.
        5 => ReducedRedundancy,
        /// `INTELLIGENT_TIERING`.
        6 => IntelligentTiering,
        /// `STANDARD_IA`.
        7 => StandardIa,
        /// `ONEZONE_IA`.
        8 => OnezoneIa,
        /// `GLACIER_IR`.
        9 => GlacierIr,
        /// `GLACIER`.
        10 => Glacier,
        /// `DEEP_ARCHIVE`.
        11 => DeepArchive,
    }
}

impl StorageClass {
    /// The name in S3 and in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standard => "STANDARD",
            Self::ExpressOnezone => "EXPRESS_ONEZONE",
            Self::FsxOpenzfs => "FSX_OPENZFS",
            Self::Outposts => "OUTPOSTS",
            Self::Snow => "SNOW",
            Self::ReducedRedundancy => "REDUCED_REDUNDANCY",
            Self::IntelligentTiering => "INTELLIGENT_TIERING",
            Self::StandardIa => "STANDARD_IA",
            Self::OnezoneIa => "ONEZONE_IA",
            Self::GlacierIr => "GLACIER_IR",
            Self::Glacier => "GLACIER",
            Self::DeepArchive => "DEEP_ARCHIVE",
        }
    }

    /// Whether a lifecycle rule may move a version of this class to `target`. AWS puts `INTELLIGENT_TIERING` after
    /// `STANDARD_IA`, unlike the stored numbers.
    pub fn moves_to(self, target: Self) -> bool {
        let position = |class| match class {
            Self::IntelligentTiering => Self::StandardIa,
            Self::StandardIa => Self::IntelligentTiering,
            other => other,
        };
        position(self) < position(target)
    }

    /// The class with exactly this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|class| class.name() == name)
    }

    /// The `storage_class` of a version in this class: the name, unless that is `STANDARD`.
    pub fn label(self) -> Option<String> {
        (self != Self::Standard).then(|| self.name().to_owned())
    }
}

impl fmt::Display for StorageClass {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.name())
    }
}

/// One or more storage classes, stored as one bit per class number. [`ClassSet::STANDARD`] is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClassSet(u32);

impl ClassSet {
    /// Only `STANDARD`.
    pub const STANDARD: Self = Self::of(StorageClass::Standard);

    /// Only this class.
    pub const fn of(class: StorageClass) -> Self {
        Self(1 << class.number())
    }

    /// The classes of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether the class is in the set.
    pub const fn contains(self, class: StorageClass) -> bool {
        self.0 & Self::of(class).0 != 0
    }

    /// The classes, warmest first.
    pub fn iter(self) -> impl Iterator<Item = StorageClass> + Clone {
        let all = StorageClass::ALL.iter().copied();
        all.filter(move |class| self.contains(*class))
    }

    /// The references that `counts` leaves out are `STANDARD`.
    fn of_references(references: u32, counts: &[ClassCount]) -> Self {
        let counted: u64 = counts.iter().map(|entry| entry.count).sum();
        let standard = (counted < u64::from(references)).then_some(Self::STANDARD);
        let sets = counts.iter().map(|entry| entry.classes).chain(standard);
        sets.reduce(Self::union).unwrap_or_default()
    }
}

impl Default for ClassSet {
    fn default() -> Self {
        Self::STANDARD
    }
}

impl Value for ClassSet {
    fn put(&self, tag: u32, out: &mut Vec<u8>) {
        Value::put(&self.0, tag, out);
    }

    fn size(&self, tag: u32) -> usize {
        Value::size(&self.0, tag)
    }

    fn take(raw: Raw) -> Result<Self, Problem> {
        let bits = <u32 as Value>::take(raw)?;
        if bits == 0 || (bits >> StorageClass::ALL.len()) != 0 {
            return Err(Problem::Range(u64::from(bits)));
        }
        Ok(Self(bits))
    }

    fn is_omitted(&self) -> bool {
        *self == Self::STANDARD
    }

    fn omitted() -> Option<Self> {
        Some(Self::STANDARD)
    }
}

record! {
    /// How many rows have a set of classes. A list of these is sorted by set, and has no entry for
    /// [`ClassSet::STANDARD`] and no count of zero.
    #[derive(Copy)]
    pub struct ClassCount {
        /// The set.
        1 => classes: ClassSet,
        /// The number of rows.
        2 => count: u64,
    }
}

record! {
    /// Queues a manifest whose [`relabel_after`](ManifestRecord::relabel_after) is set.
    pub struct RelabelRecord {
    }
}

impl BlobRecord {
    /// The classes of all references to the blob; `STANDARD` if it has none.
    pub fn classes(&self) -> ClassSet {
        ClassSet::of_references(self.references, &self.class_counts)
    }
}

impl ManifestRecord {
    /// The classes of all versions with this content; `STANDARD` if there is none.
    pub fn classes(&self) -> ClassSet {
        ClassSet::of_references(self.references, &self.class_counts)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{BlobRecord, ClassCount, ClassSet, StorageClass};
    use crate::commands::{RelabelParts, SetClass};
    use crate::records::BlobList;
    use crate::{BucketId, Command, Record, UploadId};

    fn assert_encoding<R: Record + PartialEq + std::fmt::Debug>(record: &R, expected: &str) {
        assert_eq!(hex::encode(record.encode()), expected);
        assert_eq!(&R::decode(record.encode()).unwrap(), record);
    }

    #[test]
    fn encodings_are_stable() {
        let classes = ClassSet::of(StorageClass::Glacier);
        let list = |classes| BlobList {
            blobs: Vec::new(),
            classes,
        };
        assert_encoding(&list(ClassSet::STANDARD), "");
        assert_encoding(&list(classes), "108008");
        let blob = BlobRecord {
            content: None,
            references: 3,
            replicas: Vec::new(),
            short: false,
            class_counts: vec![ClassCount { classes, count: 2 }],
        };
        assert_encoding(&blob, "10032a050880081002");
        let set = SetClass::new(BucketId(1), 2, StorageClass::Glacier, Vec::new());
        assert_encoding(&Command::SetClass(set), "920d0608011002180a");
        let relabel = Command::RelabelParts(RelabelParts::new(UploadId([7; 16]), 2));
        assert_encoding(&relabel, &format!("9a0d140a10{}1002", "07".repeat(16)));
    }

    #[test]
    fn empty_and_unknown_sets_are_refused() {
        assert!(BlobList::decode(Bytes::from_static(&[0x10, 0])).is_err());
        assert!(BlobList::decode(Bytes::from_static(&[0x10, 0x80, 0x20])).is_err());
    }
}
