//! Concurrent clients, which also use the nodes that have a fault.

use std::time::Duration;

use super::super::classes::{CLASS_HEADER, CODED};
use super::super::node::elements;
use super::super::sim;
use super::super::world::{DAY, World};
use super::faults::can_write;
use super::requests::{Pending, compare, insist, write, write_line};
use super::time::{after, timestamp};
use super::worlds::{KEPT_DAYS, LOCKED, PLAIN};

const KEYS: usize = 6;
const WRITERS: usize = 4;

pub(super) fn put_and_read(world: &mut World) -> Option<()> {
    for _ in 0..world.rng.u8(1..4) {
        during_requests(world, |_| {});
    }
    Some(())
}

/// Calls `event` while several keys are each being written and read.
pub(super) fn during_requests(world: &mut World, event: impl FnOnce(&mut World)) {
    let mut targets: Vec<_> = (0..KEYS).map(|key| format!("/{PLAIN}/key{key}")).collect();
    if let Some(bucket) = &world.timed.mirrored {
        targets.extend((0..KEYS / 2).map(|key| format!("/{bucket}/key{key}")));
    }
    world.rng.shuffle(&mut targets);
    let mut requests = Vec::new();
    for target in targets.into_iter().take(WRITERS) {
        let writing = begin_write(world, &target);
        sim::sleep(Duration::from_millis(world.rng.u64(..4)));
        let node = world.rng.usize(..world.timed.shape.nodes);
        let reading = Pending::begin(world, node, &format!("GET {target}"), &[], b"");
        requests.push((target, writing, reading));
    }
    event(world);
    for (target, writing, reading) in requests {
        // The read goes first, because it may have seen either side of the write.
        if let Some(response) = reading
            .finish(world)
            .filter(|response| matches!(response.status, 200 | 404))
        {
            compare(world, 1, &target, &response);
        }
        if writing
            .finish(world)
            .is_some_and(|response| response.status < 300)
        {
            world.timed.oracle.acknowledge(&target);
        } else {
            sim::reach("unknown outcome");
        }
    }
}

fn begin_write(world: &mut World, target: &str) -> Pending {
    let is_plain = target.split('/').nth(1) == Some(PLAIN);
    let body = if is_plain {
        world.new_body()
    } else {
        world.new_text(500)
    };
    let body = (world.rng.u8(..5) > 0).then_some(body.as_slice());
    let mut headers = Vec::new();
    if body.is_some() && world.timed.shape.has_coding && world.rng.bool() {
        headers.push((CLASS_HEADER, CODED));
    }
    world.timed.oracle.begin_write(target, body);
    let node = world.rng.usize(..world.timed.shape.nodes);
    Pending::begin(
        world,
        node,
        &write_line(target, body),
        &headers,
        body.unwrap_or_default(),
    )
}

/// Other clients work while the upload is open.
pub(super) fn upload_parts(world: &mut World) -> Option<()> {
    can_write(world).then_some(())?;
    let target = format!("/{PLAIN}/upload");
    let body = world.new_body();
    let created = insist(world, &format!("POST {target}?uploads"), &[], b"");
    let id = elements(created.text(), "UploadId").remove(0);
    let part = insist(
        world,
        &format!("PUT {target}?partNumber=1&uploadId={id}"),
        &[],
        &body,
    );
    during_requests(world, |_| {});
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        part.header("etag").unwrap()
    );
    world.timed.oracle.begin_write(&target, Some(&body));
    let completed = insist(
        world,
        &format!("POST {target}?uploadId={id}"),
        &[],
        list.as_bytes(),
    );
    // A slow completion reports its error after the status.
    (!completed.text().contains("<Error>")).then(|| world.timed.oracle.acknowledge(&target))
}

/// Hides a retained version under a delete marker. The checks of promise 1 try to destroy it.
pub(super) fn lock_object(world: &mut World) -> Option<()> {
    can_write(world).then_some(())?;
    let target = format!("/{LOCKED}/key");
    let body = world.new_text(500);
    let until = after(DAY * KEPT_DAYS) / 1000 * 1000;
    let date = timestamp(until).to_string();
    let headers = [
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-object-lock-retain-until-date", date.as_str()),
    ];
    let response = write(world, &target, &headers, Some(&body));
    let version = response.header("x-amz-version-id").unwrap();
    world
        .timed
        .oracle
        .keep(&format!("{target}?versionId={version}"), &body, until);
    write(world, &target, &[], None);
    Some(())
}
