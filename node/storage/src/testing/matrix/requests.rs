//! The matrix columns for client requests.

use std::ops::Range;

use api_s3::port::Error;
use bytes::Bytes;
use node_backend::ErrorKind;
use node_backend::Operation::{Get, Put};
use node_backend::fault::{Fault, When};

use super::cell::{Cell, KEY, LENGTH, Reach};
use super::column;
use crate::testing::{CHUNK, TestBody, bytes, collect, hit_limit};

/// Too long to be stored in one call.
const STREAMED: usize = 270_000;

#[tokio::test]
async fn put() {
    column(3, async |cell| {
        for length in [LENGTH, STREAMED] {
            let new = bytes(4, length);
            cell.strike(|_| 0);
            let answer = cell.world.put(KEY, &new).await;
            judge_write(cell, answer.map(drop), new).await;
        }
    })
    .await;
}

#[tokio::test]
async fn multipart() {
    column(3, async |cell| {
        let new = bytes(4, LENGTH);
        cell.strike(|_| 0);
        let upload = cell.world.create_upload(KEY, None).await;
        let part = cell.world.part(KEY, &upload, 1, TestBody::of(&new)).await;
        match &part {
            Ok(part) => drop(cell.world.complete(KEY, &upload, &[(1, part)]).await.unwrap()),
            Err(_) => cell.world.abort(KEY, &upload).await.unwrap(),
        }
        judge_write(cell, part.map(drop), new).await;
    })
    .await;
}

#[tokio::test]
async fn get() {
    column(2, async |cell| read(cell, 0..LENGTH).await).await;
}

#[tokio::test]
async fn range() {
    column(2, async |cell| {
        read(cell, CHUNK as usize + 9..4 * CHUNK as usize - 9).await;
    })
    .await;
}

/// A write is acknowledged with two sound copies, or refused without a trace.
async fn judge_write(cell: &mut Cell, answer: Result<(), Error>, new: Bytes) {
    cell.world.assert_handed_over().await;
    cell.end_fault(&[Put]);
    if cell.blocks(Put) && cell.row.name == "quota full" {
        assert!(
            hit_limit(&answer, "are full, and a write needs space on 2 backends"),
            "{answer:?}"
        );
    } else if cell.blocks(Put) && !cell.row.lies_about(Put) {
        assert!(matches!(answer, Err(Error::Unavailable { .. })), "{answer:?}");
    } else {
        answer.unwrap();
        cell.content = new;
    }
    if cell.row.lies_about(Put) {
        uncover_lie(cell).await;
    }
    assert_eq!((cell.replicas().len(), cell.unsound()), (2, 0));
    assert!(cell.world.get(KEY).await.unwrap() == cell.content);
}

/// A backend that echoes the right checksum and keeps nothing is found out by the first read that comes to it.
async fn uncover_lie(cell: &mut Cell) {
    let honest = cell.world.backends[1].script.clone();
    let away = honest.on(Get, When::Always, Fault::FailBefore(|| ErrorKind::Unavailable));
    assert!(matches!(
        cell.world.get(KEY).await,
        Err(Error::Unavailable { .. })
    ));
    honest.end(away);
    cell.mend().await;
    if cell.reach == Reach::All {
        // Nothing can bring the bytes back. The object fails loudly, and stays until it is written again.
        assert!(matches!(
            cell.world.get(KEY).await,
            Err(Error::Unavailable { .. })
        ));
        assert_eq!(cell.replicas().len(), 2);
        cell.world.put(KEY, &cell.content).await.unwrap();
        cell.world.jobs.release().await;
    }
}

/// A read gives the right bytes to their end, or right bytes and then an error. No copy goes because of it.
async fn read(cell: &mut Cell, range: Range<usize>) {
    let (first, before) = (cell.first_source(), cell.replicas());
    cell.strike(|_| first);
    let read = match cell.world.open(KEY, range.start as u64..range.end as u64).await {
        Ok(body) => collect(body).await,
        Err(error) => Err((Bytes::new(), error)),
    };
    cell.end_fault(&[Get]);
    // What a read from the first byte on asks for is the beginning of the whole blob.
    let is_harmless = range.start == 0 && matches!(cell.row.fault, Fault::IgnoreRange);
    // Each connection gives a chunk before it breaks, and is opened again.
    let is_outlasted = matches!(cell.row.fault, Fault::Reset { .. } | Fault::Truncate { .. });
    let must_fail = cell.blocks(Get) && !is_harmless && !is_outlasted;
    let wanted = cell.content.slice(range);
    match read {
        Ok(found) => {
            assert!(
                found == wanted,
                "{} bytes came as a success, and are not the object's",
                found.len()
            );
            assert!(!must_fail, "the fault was without effect");
        }
        Err((found, error)) => {
            assert!(wanted.starts_with(&found), "wrong bytes were handed out");
            assert!(
                must_fail && matches!(error, Error::Unavailable { .. }),
                "{error:?}"
            );
        }
    }
    cell.mend().await;
    assert_eq!(cell.replicas(), before);
}
