//! Objects of every class can be read at once. Clients expect to restore archived ones, so those count as restored.

use http::StatusCode;

use super::Call;
use crate::documents::Permission;
use crate::port::ObjectGateway;
use crate::s3::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::reply::Reply;

/// Mountpoint needs a date, and restic one that is days away.
pub(super) const RESTORED: &str = r#"ongoing-request="false", expiry-date="Fri, 01 Jan 2100 00:00:00 GMT""#;
pub(crate) const RESTORE_STATUS: &str = "<RestoreStatus><IsRestoreInProgress>false</IsRestoreInProgress>\
    <RestoreExpiryDate>2100-01-01T00:00:00.000Z</RestoreExpiryDate></RestoreStatus>";

pub(crate) fn is_archived(class: Option<&str>) -> bool {
    matches!(class, Some("GLACIER" | "DEEP_ARCHIVE"))
}

pub(super) async fn restore_object<G: ObjectGateway>(
    call: Call<'_, G>,
    text: &str,
) -> Result<Reply<G::ReadBody>, S3Error> {
    crate::documents::check_restore_request(text)?;
    let resource = call.resource(Permission::RestoreObject)?;
    let object = call
        .service
        .gateway
        .describe_object(call.view, call.caller, resource)
        .await?;
    if !is_archived(object.details.storage_class.as_deref()) {
        let message = "Only objects of the classes GLACIER and DEEP_ARCHIVE can be restored. This one can be read as it is.";
        return Err(S3Error::with_message(ErrorCode::AccessDenied, message).named("InvalidObjectState"));
    }
    Ok(Reply::empty(StatusCode::OK))
}
