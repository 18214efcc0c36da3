//! XML through serde, within limits.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Invalid, invalid};
use crate::code::ErrorCode;

/// The namespace of the answers of S3. Error documents have none.
pub(crate) const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// One more than the deepest document, a lifecycle filter by tag.
const MAX_DEPTH: usize = 7;

pub(super) fn malformed<T>(reason: impl std::fmt::Display) -> Result<T, Invalid> {
    invalid(
        ErrorCode::MalformedXml,
        format!(
            "{} ({reason:.200})",
            ErrorCode::MalformedXml.message(),
            reason = reason.to_string()
        ),
    )
}

/// Parses a document whose root element is `root`. Document types are refused, so there are no entities to expand.
pub(super) fn parse<T: DeserializeOwned>(text: &str, root: &str) -> Result<T, Invalid> {
    // The reader would skip a byte order mark without counting its bytes.
    let text = text.trim_start_matches('\u{feff}');
    let mut reader = Reader::from_str(text);
    let mut depth = 0;
    let mut roots = 0;
    let declarations = ['"', '\''].map(|quote| format!(" xmlns={quote}{NAMESPACE}{quote}"));
    let mut stripped = String::with_capacity(text.len());
    loop {
        let before = reader.buffer_position() as usize;
        let event = reader.read_event().or_else(malformed)?;
        let Some(markup) = text.get(before..reader.buffer_position() as usize) else {
            return malformed("a character is incomplete");
        };
        // Only the local names count. Removing the namespace from tags lets the types refuse unknown fields.
        match &event {
            Event::Start(tag) if has_only_namespaces(tag) => {
                stripped.extend(["<", tag.name().into_inner(), ">"]);
            }
            Event::Empty(tag) if has_only_namespaces(tag) => {
                stripped.extend(["<", tag.name().into_inner(), "/>"]);
            }
            Event::Start(_) | Event::Empty(_) => {
                stripped += &markup.replace(&declarations[0], "").replace(&declarations[1], "");
            }
            _ => stripped += markup,
        }
        if let (Event::Start(start) | Event::Empty(start), 0) = (&event, depth) {
            roots += 1;
            if roots > 1 || start.local_name().as_ref() != root {
                return malformed(format_args!("expected one {root} element"));
            }
        }
        match event {
            Event::Start(_) if depth == MAX_DEPTH => return malformed("elements are nested too deeply"),
            Event::Start(_) => depth += 1,
            Event::End(_) => depth = depth.saturating_sub(1),
            Event::DocType(_) => return malformed("a document type is not accepted"),
            Event::Eof => break,
            _ => {}
        }
    }
    quick_xml::de::from_str(&stripped).or_else(malformed)
}

/// Whether every attribute of a tag declares a namespace.
fn has_only_namespaces(tag: &BytesStart<'_>) -> bool {
    tag.attributes()
        .with_checks(false)
        .all(|attribute| attribute.is_ok_and(|attribute| attribute.key.as_namespace_binding().is_some()))
}

pub(super) fn write(root: &str, value: &impl Serialize) -> String {
    // Serializing fails only for types that XML cannot represent.
    let text = quick_xml::se::to_string_with_root(root, value).unwrap_or_default();
    text.replacen(root, &format!("{root} xmlns=\"{NAMESPACE}\""), 1)
}
