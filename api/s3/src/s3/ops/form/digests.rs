//! Verifies the file of a form against its `Content-MD5` and `x-amz-checksum-*` fields.

use super::parser::Fields;
use crate::port::{BodyError, Checksum, ChecksumAlgorithm};
use crate::s3::body::Checksummer;
use crate::s3::checksum;
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;

pub(super) struct FileDigests {
    /// The algorithm of the checksum that is stored with the object.
    pub(super) algorithm: Option<ChecksumAlgorithm>,
    checks: Vec<Check>,
}

struct Check {
    expected: Checksum,
    actual: Checksummer,
    mismatch: BodyError,
}

impl FileDigests {
    /// `algorithm` is that of `x-amz-checksum-algorithm`. An empty field counts as absent.
    pub(super) fn new(fields: &Fields, algorithm: Option<ChecksumAlgorithm>) -> Result<Self, S3Error> {
        let field = |name: &str| fields.get(name).filter(|text| !text.is_empty());
        let mut digests = Self {
            algorithm,
            checks: Vec::new(),
        };
        if let Some(text) = field("content-md5") {
            digests.add(ChecksumAlgorithm::Md5, text, BodyError::Md5Mismatch)?;
        }
        for given in ChecksumAlgorithm::ALL {
            let Some(text) = field(given.header()) else {
                continue;
            };
            if *digests.algorithm.get_or_insert(given) != given {
                return Err(S3Error::with_message(
                    ErrorCode::InvalidRequest,
                    "The x-amz-checksum- fields of the form name several algorithms. Use one.",
                ));
            }
            digests.add(given, text, BodyError::ChecksumMismatch(given))?;
        }
        Ok(digests)
    }

    fn add(&mut self, algorithm: ChecksumAlgorithm, text: &str, mismatch: BodyError) -> Result<(), S3Error> {
        self.checks.push(Check {
            expected: checksum::decode(algorithm, text).ok_or(ErrorCode::InvalidDigest)?,
            actual: Checksummer::new(algorithm),
            mismatch,
        });
        Ok(())
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        for check in &mut self.checks {
            check.actual.update(bytes);
        }
    }

    pub(super) fn verify(self) -> Result<(), BodyError> {
        for check in self.checks {
            if check.actual.finish() != Some(check.expected) {
                return Err(check.mismatch);
            }
        }
        Ok(())
    }
}
