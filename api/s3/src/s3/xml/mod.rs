//! Reads S3 request documents and writes response documents.
//!
//! Parsing is strict and bounded. It rejects document types, entities other than the five that XML predefines, and
//! elements that the operation does not know.

mod attributes;
mod bucket;
mod complete;
mod copy;
mod delete;
mod error;
mod list;
mod multipart;
mod read;
pub(super) mod sts;
mod versions;
mod write;

use crate::port::ChecksumAlgorithm;

pub(crate) use attributes::{object_attributes, post_response};
pub(crate) use bucket::{bucket_list, constant, create_bucket_configuration, location};
pub(crate) use complete::{CompleteError, complete_result, complete_upload};
pub(crate) use copy::{copy_object_result, copy_part_result};
pub(crate) use delete::{DeleteRequest, delete_objects, delete_result};
pub(crate) use error::{ErrorContext, error};
pub(crate) use list::{KeyEncoding, ListEcho, ListV1, ListV2, ShowOwner, list_v1, list_v2};
pub(crate) use multipart::{PartListEcho, UploadListEcho, initiate_result, part_list, upload_list};
pub(crate) use versions::{read_versioning, version_list, versioning};
pub(crate) use write::DECLARATION;

/// The element that carries a checksum of this algorithm.
const fn checksum_element(algorithm: ChecksumAlgorithm) -> &'static str {
    match algorithm {
        ChecksumAlgorithm::Crc32 => "ChecksumCRC32",
        ChecksumAlgorithm::Crc32c => "ChecksumCRC32C",
        ChecksumAlgorithm::Crc64Nvme => "ChecksumCRC64NVME",
        ChecksumAlgorithm::Sha1 => "ChecksumSHA1",
        ChecksumAlgorithm::Sha256 => "ChecksumSHA256",
        ChecksumAlgorithm::Sha512 => "ChecksumSHA512",
        ChecksumAlgorithm::Md5 => "ChecksumMD5",
        ChecksumAlgorithm::XxHash64 => "ChecksumXXHASH64",
        ChecksumAlgorithm::XxHash3 => "ChecksumXXHASH3",
        ChecksumAlgorithm::XxHash128 => "ChecksumXXHASH128",
    }
}

fn checksum_of_element(name: &str) -> Option<ChecksumAlgorithm> {
    ChecksumAlgorithm::ALL
        .into_iter()
        .find(|algorithm| checksum_element(*algorithm) == name)
}
