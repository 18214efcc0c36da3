//! Crash points in multipart uploads. Objects have a single part, since only the last part may be small.

use bytes::Bytes;
use cluster_tests::s3::etag_of;
use http::Method;

use crate::request::Request;
use crate::rig::{BUCKET, Rig, SMALL, first_at};
use crate::strike::Fate;

pub(crate) async fn before_the_commit_of_a_part(rig: &mut Rig) {
    let (upload, body) = (Upload::create(rig).await, rig.body(SMALL));
    let part = rig.hold(&upload.part("1", &body)).await;
    let possible = rig.strike_request(part).await.leaves(200, None, Some(&body));
    upload.first_part_among(rig, &possible).await;
    rig.ask(&upload.part("1", &body)).await.expect(200);
    upload.finish(rig, &body).await;
}

pub(crate) async fn one_part_twice(rig: &mut Rig) {
    let (upload, slow, fast) = (Upload::create(rig).await, rig.body(SMALL), rig.body(SMALL));
    let part = rig.hold(&upload.part("1", &slow)).await;
    rig.ask(&upload.part("1", &fast)).await.expect(200);
    let possible = rig
        .strike_request(part)
        .await
        .leaves(200, Some(&fast), Some(&slow));
    rig.settle().await;
    let winner = upload.first_part_among(rig, &possible).await.unwrap();
    let loser = if *winner == slow { &fast } else { &slow };
    rig.ask(&upload.complete(loser)).await.expect(400);
    upload.finish(rig, winner).await;
}

pub(crate) async fn answer_of_complete_lost(rig: &mut Rig) {
    let (upload, body) = Upload::with_a_part(rig).await;
    let complete = rig.hold(&upload.complete(&body)).await;
    let etag = upload.finish(rig, &body).await;
    if let Fate::Answered(answer) = rig.strike_and_lose_answer(complete).await {
        assert_eq!(answer.expect(200).element("ETag").as_ref(), Some(&etag));
    }
    assert_eq!(upload.finish(rig, &body).await, etag);
}

pub(crate) async fn part_after_complete(rig: &mut Rig) {
    let (upload, body) = Upload::with_a_part(rig).await;
    let late = rig.body(SMALL);
    let part = rig.hold(&upload.part("1", &late)).await;
    upload.finish(rig, &body).await;
    rig.strike_request(part).await.expect_if_answered(404);
}

pub(crate) async fn abort_overtakes_complete(rig: &mut Rig) {
    let (upload, body) = Upload::with_a_part(rig).await;
    let complete = rig.hold(&upload.complete(&body)).await;
    rig.ask(&upload.abort()).await.expect(204);
    rig.strike_request(complete).await.expect_if_answered(404);
    rig.expect(&[None]);
}

/// The part that Complete has left out goes, and an Abort that comes too late takes nothing of the object.
pub(crate) async fn before_the_cleanup(rig: &mut Rig) {
    let (upload, body) = Upload::with_a_part(rig).await;
    rig.ask(&upload.part("2", &body)).await.expect(200);
    let point = rig.arm();
    upload.finish(rig, &body).await;
    rig.strike_job(first_at(point).await).await;
    let open = rig
        .ask(&Request::get(BUCKET).query("uploads", ""))
        .await
        .expect(200);
    assert!(!open.elements("UploadId").contains(&upload.id));
    rig.ask(&upload.abort()).await.expect(404);
}

pub(crate) async fn two_uploads_of_one_key(rig: &mut Rig) {
    let (fast, fast_body) = Upload::with_a_part(rig).await;
    let (slow, slow_body) = Upload::with_a_part(rig).await;
    let complete = rig.hold(&slow.complete(&slow_body)).await;
    fast.finish(rig, &fast_body).await;
    let fate = rig.strike_request(complete).await;
    rig.expect(&fate.leaves(200, Some(&fast_body), Some(&slow_body)));
    // Ends the upload where its Complete has not.
    rig.ask(&slow.abort()).await;
}

pub(crate) struct Upload {
    path: String,
    id: String,
}

impl Upload {
    async fn create(rig: &Rig) -> Self {
        let create = Request::new(Method::POST, &rig.key, Bytes::new()).query("uploads", "");
        let id = rig.ask(&create).await.expect(200).element("UploadId").unwrap();
        Self {
            path: rig.key.clone(),
            id,
        }
    }

    pub(crate) async fn with_a_part(rig: &mut Rig) -> (Self, Bytes) {
        let (upload, body) = (Self::create(rig).await, rig.body(SMALL));
        rig.ask(&upload.part("1", &body)).await.expect(200);
        (upload, body)
    }

    fn part(&self, number: &str, body: &Bytes) -> Request {
        Request::put(&self.path, body)
            .query("partNumber", number)
            .query("uploadId", &self.id)
    }

    pub(crate) fn complete(&self, body: &Bytes) -> Request {
        let part = format!(
            "<Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part>",
            etag_of(body)
        );
        let list = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
        Request::new(Method::POST, &self.path, list.into()).query("uploadId", &self.id)
    }

    pub(crate) fn list_parts(&self) -> Request {
        Request::get(&self.path).query("uploadId", &self.id)
    }

    fn abort(&self) -> Request {
        Request::delete(&self.path).query("uploadId", &self.id)
    }

    /// Completes it, and expects the object. Returns its ETag.
    pub(crate) async fn finish(&self, rig: &mut Rig, body: &Bytes) -> String {
        rig.expect(&[Some(body)]);
        rig.ask(&self.complete(body))
            .await
            .expect(200)
            .element("ETag")
            .unwrap()
    }

    /// Which of these is listed as its first part.
    async fn first_part_among<'a>(&self, rig: &Rig, possible: &[Option<&'a Bytes>]) -> Option<&'a Bytes> {
        let parts = rig.ask(&self.list_parts()).await;
        let listed = parts
            .expect(200)
            .element("ETag")
            .map(|etag| etag.replace("&quot;", "\""));
        let found = possible
            .iter()
            .find(|body| body.map(|body| etag_of(body)) == listed);
        *found.unwrap_or_else(|| panic!("the first part is {listed:?}"))
    }
}
