//! Edits XML documents element by element, and leaves the elements that it does not know as they are.

use std::borrow::Cow;

use quick_xml::Reader;
use quick_xml::events::Event;

use super::Failure;
use crate::s3::ErrorCode;
use crate::s3::percent::{Plus, decode};
use crate::s3::xml::DECLARATION;

pub(super) const MALFORMED: Failure =
    Failure::new(ErrorCode::MalformedXml, "An XML document cannot be parsed.");

/// Twice the parts of the largest upload.
const MAX_CHILDREN: usize = 20_000;

/// An element, as slices of its document.
#[derive(Clone, Copy, Debug)]
pub struct Element<'a> {
    start_tag: &'a str,
    /// The markup between its tags.
    pub content: &'a str,
    /// The markup with its tags.
    pub markup: &'a str,
}

/// The root element of a document.
///
/// # Errors
/// The document is malformed.
pub fn root(document: &str) -> Result<Element<'_>, Failure> {
    match elements(document)?[..] {
        [root] => Ok(root),
        _ => Err(MALFORMED),
    }
}

pub(super) fn elements(xml: &str) -> Result<Vec<Element<'_>>, Failure> {
    // The reader would skip a byte order mark without counting its bytes.
    let xml = xml.trim_start_matches('\u{feff}');
    let mut reader = Reader::from_str(xml);
    let mut found = Vec::new();
    let mut depth = 0_usize;
    let mut start = 0;
    let mut inner = 0;
    let slice = |from, to| xml.get(from..to).ok_or(MALFORMED);
    loop {
        let before = reader.buffer_position() as usize;
        let event = reader.read_event().map_err(|_| MALFORMED)?;
        let after = reader.buffer_position() as usize;
        match (event, depth) {
            _ if found.len() > MAX_CHILDREN => return Err(MALFORMED),
            (Event::Start(_), 0) => (start, inner, depth) = (before, after, 1),
            (Event::Start(_), _) => depth += 1,
            (Event::End(_), 1) => {
                found.push(Element {
                    start_tag: slice(start, inner)?,
                    content: slice(inner, before)?,
                    markup: slice(start, after)?,
                });
                depth = 0;
            }
            (Event::End(_), 2..) => depth -= 1,
            (Event::Empty(_), 0) => found.push(Element {
                start_tag: slice(before, after)?,
                content: "",
                markup: slice(before, after)?,
            }),
            (Event::Eof, 0) => return Ok(found),
            (Event::Eof | Event::End(_) | Event::DocType(_), _) => return Err(MALFORMED),
            _ => {}
        }
    }
}

impl<'a> Element<'a> {
    /// The name as it is written.
    pub fn name(&self) -> &'a str {
        let tag = self.start_tag.trim_start_matches('<');
        tag.split(|c: char| c.is_ascii_whitespace() || c == '/' || c == '>')
            .next()
            .unwrap_or_default()
    }

    /// The child elements. The document was checked when its root was found.
    pub fn children(&self) -> Vec<Self> {
        elements(self.content).unwrap_or_default()
    }

    /// The text of the first child with this name.
    pub fn field(&self, name: &str) -> Option<Cow<'a, str>> {
        self.children()
            .into_iter()
            .find(|child| child.name() == name)?
            .text()
    }

    /// The unescaped text; `None` if the element contains any markup.
    pub fn text(&self) -> Option<Cow<'a, str>> {
        quick_xml::escape::unescape(self.content)
            .ok()
            .filter(|_| !self.content.contains('<'))
    }

    /// The key or prefix of an entry in a listing.
    pub fn listed_name(&self, is_url_encoded: bool) -> Option<String> {
        let name = self.field(if self.name() == "CommonPrefixes" {
            "Prefix"
        } else {
            "Key"
        })?;
        if is_url_encoded {
            decode(&name, Plus::Space).ok().map(Cow::into_owned)
        } else {
            Some(name.into_owned())
        }
    }

    /// The element with other markup between its tags.
    pub fn with(&self, content: impl std::fmt::Display) -> String {
        format!(
            "{}>{content}</{}>",
            self.start_tag.trim_end_matches(['/', '>']),
            self.name()
        )
    }

    /// The element with each child replaced by the markup that `edit` returns, or kept if it returns `None`.
    pub fn edit(&self, mut edit: impl FnMut(Self) -> Option<String>) -> String {
        let children = self.children().into_iter();
        self.with(
            children
                .map(|child| edit(child).map_or(Cow::Borrowed(child.markup), Cow::Owned))
                .collect::<String>(),
        )
    }
}

/// A document with this root.
pub fn document(root: &str) -> String {
    [DECLARATION, root].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_keep_the_rest_of_the_markup() {
        let list =
            root(" <?xml version='1.0'?><L xmlns='a/'> <K>a &amp; b</K><E/><N><K>1</K></N></L>").unwrap();
        assert_eq!(list.field("K").unwrap(), "a & b");
        let edited = list.edit(|child| (child.name() == "E").then(|| child.with(7)));
        assert_eq!(
            edited,
            "<L xmlns='a/'><K>a &amp; b</K><E>7</E><N><K>1</K></N></L>"
        );
        for malformed in ["", "<a>", "<a></b>", "<a/><b/>", "<!DOCTYPE a><a/>"] {
            root(malformed).unwrap_err();
        }
    }
}
