//! Crash points in CopyObject.

use bytes::Bytes;

use crate::request::Request;
use crate::rig::{Rig, SMALL};

const LABEL: &str = "x-amz-meta-label";

/// The version that the copy has read is gone at its commit, so it starts over.
pub(crate) async fn source_overwritten(rig: &mut Rig) {
    let source = format!("{}-source", rig.key);
    rig.write_to(&source, SMALL).await;
    let copy = rig.hold(&copy_request(&source, &rig.key)).await;
    let new = rig.write_to(&source, SMALL).await;
    let fate = rig.strike_request(copy).await;
    rig.expect(&fate.leaves(200, None, Some(&new)));
    // The shared blob must outlive the source.
    rig.ask(&Request::delete(&source)).await.expect(204);
    rig.expect_of(source, &[None]);
}

/// A new checksum makes the copy write a blob of its own, which it commits like a PUT.
pub(crate) async fn before_the_commit(rig: &mut Rig) {
    let source = format!("{}-source", rig.key);
    let new = rig.write_to(&source, SMALL).await;
    let old = rig.write(SMALL).await;
    let request = copy_request(&source, &rig.key).header("x-amz-checksum-algorithm", "SHA256");
    let copy = rig.hold_at(rig.arm_named("cp_p5"), &request).await;
    rig.assert_visible(&old).await;
    let fate = rig.strike_request(copy).await;
    rig.expect(&fate.leaves(200, Some(&old), Some(&new)));
}

/// The replaced version shares its blob with the new one, and must not take it along.
pub(crate) async fn onto_itself(rig: &mut Rig) {
    rig.write(SMALL).await;
    let request = copy_request(&rig.key, &rig.key)
        .header("x-amz-metadata-directive", "REPLACE")
        .header(LABEL, "new");
    let copy = rig.hold(&request).await;
    rig.strike_and_lose_answer(copy).await.expect_if_answered(200);
    let found = rig.ask(&Request::get(&rig.key)).await.expect(200);
    assert_eq!(found.header(LABEL), Some("new"));
}

fn copy_request(source: &str, target: &str) -> Request {
    Request::put(target, &Bytes::new()).header("x-amz-copy-source", source)
}
