//! Reads and deletes of configurations that cannot be set. Each gets the response that AWS gives when the feature is
//! not configured, because clients probe for them and misread a 501.

use http::StatusCode;

use super::Call;
use crate::port::{ObjectGateway, Operation};
use crate::s3::code::ErrorCode;
use crate::s3::config::ServerSideEncryption;
use crate::s3::error::S3Error;
use crate::s3::reply::Reply;
use crate::s3::xml::constant;

pub(super) async fn respond<G: ObjectGateway>(
    operation: Operation,
    call: Call<'_, G>,
) -> Result<Reply<G::ReadBody>, S3Error> {
    use Operation as Op;
    let encrypts = call.service.config.encryption == ServerSideEncryption::Always;
    call.owner().await?;
    let document = |root, content| Ok(Reply::xml(constant(root, content)));
    let absent = |code: ErrorCode| Err(code.into());
    match operation {
        Op::GetBucketAccelerateConfiguration => document("AccelerateConfiguration", ""),
        Op::GetBucketLogging => document("BucketLoggingStatus", ""),
        Op::GetBucketNotificationConfiguration => document("NotificationConfiguration", ""),
        Op::GetBucketRequestPayment => document("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
        Op::GetObjectTagging => document("Tagging", "<TagSet/>"),
        Op::GetBucketOwnershipControls => document(
            "OwnershipControls",
            "<Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule>",
        ),
        Op::GetBucketEncryption if encrypts => document(
            "ServerSideEncryptionConfiguration",
            "<Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
             </ApplyServerSideEncryptionByDefault><BucketKeyEnabled>false</BucketKeyEnabled></Rule>",
        ),
        Op::GetBucketEncryption => absent(ErrorCode::NoEncryptionConfiguration),
        Op::GetBucketCors => absent(ErrorCode::NoSuchCorsConfiguration),
        Op::GetBucketLifecycleConfiguration => absent(ErrorCode::NoSuchLifecycleConfiguration),
        Op::GetBucketPolicy | Op::GetBucketPolicyStatus => absent(ErrorCode::NoSuchBucketPolicy),
        Op::GetBucketReplication => absent(ErrorCode::NoReplicationConfiguration),
        Op::GetBucketTagging => absent(ErrorCode::NoSuchTagSet),
        Op::GetBucketWebsite => absent(ErrorCode::NoSuchWebsiteConfiguration),
        Op::GetObjectLockConfiguration => absent(ErrorCode::NoObjectLockConfiguration),
        Op::GetPublicAccessBlock => absent(ErrorCode::NoSuchPublicAccessBlockConfiguration),
        Op::GetObjectLegalHold | Op::GetObjectRetention => Err(S3Error::with_message(
            ErrorCode::InvalidRequest,
            "Bucket is missing Object Lock Configuration",
        )),
        Op::DeleteBucketCors
        | Op::DeleteBucketLifecycle
        | Op::DeleteBucketPolicy
        | Op::DeleteBucketTagging
        | Op::DeleteObjectTagging => Ok(Reply::empty(StatusCode::NO_CONTENT)),
        _ => Err(ErrorCode::NotImplemented.into()),
    }
}
