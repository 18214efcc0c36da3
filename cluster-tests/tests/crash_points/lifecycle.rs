//! Crash points in lifecycle expiry. Each scenario has a second item that must expire, to show that the job goes on.

use bytes::Bytes;

use crate::request::Request;
use crate::rig::{BUCKET, Rig, SMALL, first_at, until};
use crate::uploads::Upload;

const ABORT_UPLOADS: &str = "<Filter></Filter><AbortIncompleteMultipartUpload>\
    <DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";

pub(crate) async fn complete_overtakes_expiry(rig: &mut Rig) {
    let (completed, body) = Upload::with_a_part(rig).await;
    let point = rig.arm();
    set_rule(rig, ABORT_UPLOADS).await;
    let expiry = first_at(point).await;
    completed.finish(rig, &body).await;
    let (expired, late) = Upload::with_a_part(rig).await;
    rig.strike_job(expiry).await;
    until_missing(rig, &expired.list_parts()).await;
    rig.ask(&expired.complete(&late)).await.expect(404);
    delete_rule(rig).await;
}

/// The rule selects by size, so later runs spare the new version.
pub(crate) async fn overwritten_meanwhile(rig: &mut Rig) {
    let expired = format!("{}-expired", rig.key);
    rig.write_to(&expired, 2 * SMALL).await;
    rig.write(2 * SMALL).await;
    let rule = format!(
        "<Filter><ObjectSizeGreaterThan>{SMALL}</ObjectSizeGreaterThan></Filter>\
         <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>"
    );
    let point = rig.arm();
    set_rule(rig, &rule).await;
    let expiry = first_at(point).await;
    rig.write(SMALL).await;
    rig.strike_job(expiry).await;
    until_missing(rig, &Request::get(&expired)).await;
    rig.expect_of(expired, &[None]);
    delete_rule(rig).await;
}

pub(crate) async fn set_rule(rig: &Rig, rule: &str) {
    let document = format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>"
    );
    let request = Request::put(BUCKET, &Bytes::from(document)).query("lifecycle", "");
    rig.ask(&request).await.expect(200);
}

/// While there is a rule, every run writes to the log, and the nodes' states cannot be compared.
pub(crate) async fn delete_rule(rig: &Rig) {
    let request = Request::delete(BUCKET).query("lifecycle", "");
    rig.ask(&request).await.expect(204);
}

async fn until_missing(rig: &Rig, request: &Request) {
    until("the expiry", || async {
        let status = rig.ask(request).await.status;
        (status == 404).then_some(()).ok_or_else(|| status.to_string())
    })
    .await;
}
