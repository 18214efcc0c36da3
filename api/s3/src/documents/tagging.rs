//! Tags of objects and buckets.

use raft_types::records::MetadataPair;
use serde::{Deserialize, Serialize};

use super::{Invalid, invalid, xml};
use crate::code::ErrorCode;

/// Maximum number of tags of an object.
pub const MAX_OBJECT_TAGS: usize = 10;
/// Maximum number of tags of a bucket.
pub const MAX_BUCKET_TAGS: usize = 50;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Tagging {
    tag_set: TagSet,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct TagSet {
    #[serde(default)]
    tag: Vec<Tag>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Tag {
    pub(super) key: String,
    #[serde(default)]
    pub(super) value: String,
}

/// Parses a `Tagging` document with at most `max` tags.
///
/// # Errors
/// It is malformed, or a tag is invalid.
pub fn parse_tags(text: &str, max: usize) -> Result<Vec<MetadataPair>, Invalid> {
    let tags = xml::parse::<Tagging>(text, "Tagging")?.tag_set.tag;
    checked(tags.into_iter().map(|tag| (tag.key, tag.value)), max)
}

/// Parses `x-amz-tagging`.
///
/// # Errors
/// A tag is invalid.
pub fn parse_tag_header(value: &str) -> Result<Vec<MetadataPair>, Invalid> {
    let tags: Vec<(String, String)> = serde_urlencoded::from_str(value).or_else(|_| {
        invalid(
            ErrorCode::InvalidTag,
            "x-amz-tagging must be URL-encoded, as in a=1&b=2.",
        )
    })?;
    checked(tags.into_iter(), MAX_OBJECT_TAGS)
}

/// Validates and sorts the tags of an object.
pub fn checked_object_tags(tags: Vec<MetadataPair>) -> Result<Vec<MetadataPair>, Invalid> {
    checked(tags.into_iter().map(|tag| (tag.name, tag.value)), MAX_OBJECT_TAGS)
}

/// Validates the keys and values of a new bucket's tags.
pub(crate) fn bucket_tags(tags: Vec<(String, String)>) -> Result<Vec<MetadataPair>, Invalid> {
    checked(tags.into_iter(), MAX_BUCKET_TAGS)
}

pub(super) fn checked(
    tags: impl Iterator<Item = (String, String)>,
    max: usize,
) -> Result<Vec<MetadataPair>, Invalid> {
    let mut tags: Vec<_> = tags.map(|(name, value)| MetadataPair { name, value }).collect();
    tags.sort_by(|one, other| one.name.cmp(&other.name));
    let fits = |text: &str, max| {
        text.chars().count() <= max
            && !text
                .chars()
                .any(|c| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'))
    };
    let problem = if tags.len() > max {
        format!("There may be at most {max} tags.")
    } else if tags
        .iter()
        .any(|tag| tag.name.is_empty() || !fits(&tag.name, 128) || !fits(&tag.value, 256))
    {
        "A tag's key must have 1 to 128 characters and its value at most 256, without control characters."
            .to_owned()
    } else if tags.array_windows().any(|[one, other]| one.name == other.name) {
        "Two tags have the same key.".to_owned()
    } else {
        return Ok(tags);
    };
    invalid(ErrorCode::InvalidTag, problem)
}

/// The `Tagging` document of these tags.
pub fn tags_document(tags: &[MetadataPair]) -> String {
    let tag = tags
        .iter()
        .map(|tag| Tag {
            key: tag.name.clone(),
            value: tag.value.clone(),
        })
        .collect();
    xml::write(
        "Tagging",
        &Tagging {
            tag_set: TagSet { tag },
        },
    )
}
