//! Concurrent clients, which also use the nodes that have a fault.

use std::time::Duration;

use super::super::classes::{CLASS_HEADER, CODED};
use super::super::node::elements;
use super::super::sim;
use super::super::world::{DAY, World};
use super::faults::{can_write, end_faults, interrupt};
use super::requests::{Pending, compare, fail, insist, read, write, write_line};
use super::time::{after, timestamp};
use super::worlds::{BULK, KEPT_DAYS, LOCKED, PLAIN};
use super::{MIB, excuses, races};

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
        let mut writing = Some(begin_write(world, &target));
        sim::sleep(Duration::from_millis(world.rng.u64(..4)));
        // The read must see a write that was acknowledged before it began.
        if let Some(finished) = writing.take_if(|writing| writing.is_finished()) {
            finish_write(world, &target, finished);
        }
        let node = world.rng.usize(..world.timed.shape.nodes);
        let reading = Pending::begin(world, node, &format!("GET {target}"), &[], b"");
        requests.push((target, writing, reading));
    }
    races::run(world, event);
    for (target, writing, reading) in requests {
        // The read goes first, because it may have seen either side of the write.
        if let Some(response) = reading.finish_with(world, &[200, 404]) {
            compare(world, 1, &target, &response);
        }
        if let Some(writing) = writing {
            finish_write(world, &target, writing);
        }
    }
}

fn finish_write(world: &mut World, target: &str, writing: Pending) {
    if writing.finish_with(world, &[200, 204]).is_some() {
        world.timed.oracle.acknowledge(target);
    } else {
        sim::reach("unknown outcome");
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
    let began = sim::now();
    let completed = insist(
        world,
        &format!("POST {target}?uploadId={id}"),
        &[],
        list.as_bytes(),
    );
    // A slow completion reports its error after the status.
    let has_failed = completed.text().contains("<Error>");
    if has_failed && completed.status == 200 {
        excuses::failed_request(world, began, true, completed.text());
    }
    (!has_failed).then(|| world.timed.oracle.acknowledge(&target))
}

/// Uploads two parts with a fault after each, and reads a copy across their boundary.
pub(super) fn upload_and_copy_large(world: &mut World) -> Option<()> {
    const PART: usize = 5 * MIB as usize;
    world.timed.shape.is_roomy().then_some(())?;
    end_faults(world);
    let source = format!("/{BULK}/parts");
    let copy = format!("/{BULK}/copy");
    let body = node_storage::testing::bytes(world.rng.u64(..), PART + 70_000);
    let created = insist(world, &format!("POST {source}?uploads"), &[], b"");
    let id = elements(created.text(), "UploadId").remove(0);
    let mut list = String::new();
    for (number, bytes) in (1..).zip(body.chunks(PART)) {
        let part = insist(
            world,
            &format!("PUT {source}?partNumber={number}&uploadId={id}"),
            &[],
            bytes,
        );
        let etag = part.header("etag").unwrap();
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        interrupt(world);
    }
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    insist(
        world,
        &format!("POST {source}?uploadId={id}"),
        &[],
        list.as_bytes(),
    );
    insist(
        world,
        &format!("PUT {copy}"),
        &[("x-amz-copy-source", source.as_str())],
        b"",
    );
    world.timed.oracle.set(&copy, Some(&body[..]));
    write(world, &source, &[], None);
    read(world, 1, &copy);

    let first = world.rng.usize(..PART);
    let last = world.rng.usize(PART..body.len());
    let range = format!("bytes={first}-{last}");
    let response = insist(world, &format!("GET {copy}"), &[("range", range.as_str())], b"");
    if response.body[..] != body[first..=last] {
        fail(
            world,
            1,
            "a range has the wrong content",
            &format!("{copy}: {range}"),
        );
    }
    write(world, &copy, &[], None);
    Some(())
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
