//! Crash points in imports.

use bytes::Bytes;

use crate::rig::{BUCKET, Rig, SMALL, first_at};

const PREFIX: &str = "originals/";

/// A client deletes one of two keys that the import has found and not yet recorded.
pub(crate) async fn deleted_meanwhile(rig: &mut Rig) {
    let body = rig.body(SMALL);
    let kept = format!("{}-kept", rig.key);
    write_original(rig, &rig.key, &body);
    write_original(rig, &kept, &body);
    rig.expect_of(kept, &[Some(&body)]);

    let bucket = &BUCKET[1..];
    let import = [
        "import",
        "a",
        "--bucket",
        bucket,
        "--prefix",
        PREFIX,
        "--strip-prefix",
    ];
    let mut detached = import.to_vec();
    detached.push("--detach");
    let point = rig.arm();
    rig.admin(&detached).await;
    let listing = first_at(point).await;
    rig.delete().await;
    rig.strike_job(listing).await;
    until_transfer_is(rig, "done").await;

    // A second run finds the original again, and must not import it either.
    rig.admin(&import).await;
    // Originals count towards their backend until the import is cancelled, but the audit sees only replicas.
    rig.admin(&["transfers", "cancel", bucket, "1", "--yes"]).await;
    until_transfer_is(rig, "cancelled").await;
}

/// Stores the original of the object at `path` on backend `a`.
fn write_original(rig: &Rig, path: &str, body: &Bytes) {
    let folder = rig.providers.folders()[0].join(PREFIX);
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join(&path[BUCKET.len() + 1..]), body).unwrap();
}

async fn until_transfer_is(rig: &Rig, state: &str) {
    rig.until_listed("transfers", |list| list[0]["state"] == state)
        .await;
}
