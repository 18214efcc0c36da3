//! The results of copies. They lack the XML declaration, which a slow response has already sent.

use super::checksum_element;
use super::write::XmlWriter;
use crate::port::{Copied, StoredObject, StoredPart};
use crate::s3::checksum::encode;
use crate::s3::time::iso8601;

pub(crate) fn copy_object_result(copied: &Copied<StoredObject>) -> String {
    XmlWriter::fragment_document(256, "CopyObjectResult", |xml| {
        xml.text("LastModified", &iso8601(copied.last_modified));
        xml.etag(&copied.stored.etag);
        xml.object_checksum(copied.stored.checksum.as_ref());
    })
}

pub(crate) fn copy_part_result(copied: &Copied<StoredPart>) -> String {
    XmlWriter::fragment_document(256, "CopyPartResult", |xml| {
        xml.text("LastModified", &iso8601(copied.last_modified));
        xml.etag(&copied.stored.etag);
        if let Some(checksum) = &copied.stored.checksum {
            xml.text(checksum_element(checksum.algorithm()), &encode(checksum));
        }
    })
}
