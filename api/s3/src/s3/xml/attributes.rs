//! The responses of GetObjectAttributes and of a form upload.

use super::checksum_element;
use super::write::XmlWriter;
use crate::port::{ETag, ObjectDescription};
use crate::s3::checksum::encode;

/// The `wanted` attributes, with at most `limit` parts whose numbers are above `after`.
pub(crate) fn object_attributes(
    object: &ObjectDescription,
    wanted: &[&str],
    after: u32,
    limit: u32,
) -> String {
    let ObjectDescription {
        info, details, parts, ..
    } = object;
    XmlWriter::document(512, "GetObjectAttributesResponse", |xml| {
        xml.optional("ETag", wanted.contains(&"ETag").then_some(info.etag.as_str()));
        if let Some(stored) = info.checksum.filter(|_| wanted.contains(&"Checksum")) {
            xml.element("Checksum", |xml| {
                xml.text(
                    checksum_element(stored.checksum.algorithm()),
                    &encode(&stored.checksum),
                );
                xml.text("ChecksumType", stored.kind.name());
            });
        }
        if wanted.contains(&"ObjectParts") && !parts.is_empty() {
            let rest = &parts[parts.partition_point(|part| u32::from(part.number.get()) <= after)..];
            let page = &rest[..rest.len().min(limit as usize)];
            xml.element("ObjectParts", |xml| {
                xml.number("PartsCount", parts.len());
                xml.number("PartNumberMarker", after);
                xml.number(
                    "NextPartNumberMarker",
                    page.last().map_or(0, |part| part.number.get()),
                );
                xml.number("MaxParts", limit);
                xml.number("IsTruncated", page.len() < rest.len());
                for part in page {
                    xml.element("Part", |xml| {
                        xml.number("PartNumber", part.number.get());
                        xml.number("Size", part.size);
                        if let Some(checksum) = part.checksum.filter(|_| info.checksum.is_some()) {
                            xml.text(checksum_element(checksum.algorithm()), &encode(&checksum));
                        }
                    });
                }
            });
        }
        xml.optional(
            "StorageClass",
            wanted
                .contains(&"StorageClass")
                .then(|| details.storage_class.as_deref().unwrap_or("STANDARD")),
        );
        if wanted.contains(&"ObjectSize") {
            xml.number("ObjectSize", info.size);
        }
    })
}

/// `PostResponse`, which has no namespace.
pub(crate) fn post_response(location: &str, bucket: &str, key: &str, etag: &ETag) -> String {
    let mut xml = XmlWriter::fragment(256);
    xml.raw(&[super::DECLARATION]);
    xml.element("PostResponse", |xml| {
        xml.text("Location", location);
        xml.text("Bucket", bucket);
        xml.text("Key", key);
        xml.etag(etag);
    });
    xml.finish()
}
