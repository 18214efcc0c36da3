//! Removes from the provider's listings what the client may not see.

use super::Failure;
use super::access::OWN_FOLDER;
use super::document::{Element, document, root};

pub(super) fn allowed_buckets(listing: &str, may_use: impl Fn(&str) -> bool) -> Result<String, Failure> {
    let filter =
        |bucket: Element<'_>| (!bucket.field("Name").is_some_and(|name| may_use(&name))).then(String::new);
    Ok(document(&root(listing)?.edit(|child| {
        (child.name() == "Buckets").then(|| child.edit(filter))
    })))
}

pub(super) fn without_own_objects(listing: String) -> Result<String, Failure> {
    // A bucket policy is JSON.
    if !listing.contains(OWN_FOLDER) || listing.trim_start().starts_with('{') {
        return Ok(listing);
    }
    let list = root(&listing)?;
    let is_encoded = list
        .field("EncodingType")
        .is_some_and(|encoding| encoding == "url");
    let is_own = |entry: &Element<'_>| {
        entry
            .listed_name(is_encoded)
            .is_some_and(|name| name.split('/').any(|segment| segment == OWN_FOLDER))
    };
    let entries = list.children();
    let hidden = entries.iter().filter(|entry| is_own(entry)).count();
    // ListObjects version 1 continues after the last key, which may be hidden.
    let last = entries
        .iter()
        .rfind(|entry| entry.name() == "Contents")
        .filter(|_| list.field("KeyCount").or(list.field("NextMarker")).is_none());
    let marker = last.and_then(|last| last.children().into_iter().find(|field| field.name() == "Key"));
    Ok(document(&list.edit(|child| match (child.name(), marker) {
        ("KeyCount", _) => Some(child.with(child.content.parse::<usize>().ok()?.saturating_sub(hidden))),
        ("IsTruncated", Some(key)) if child.content == "true" => Some(format!(
            "{}<NextMarker>{}</NextMarker>",
            child.markup, key.content
        )),
        _ => is_own(&child).then(String::new),
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_of_hidden_keys_can_be_continued() {
        let page = "<L><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated><Contents><Key>.holdfast%2Fa</Key></Contents></L>";
        let expected = "<L><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated><NextMarker>.holdfast%2Fa</NextMarker></L>";
        assert_eq!(without_own_objects(page.to_owned()), Ok(document(expected)));
    }
}
