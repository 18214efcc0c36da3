//! Opens the objects of a selection in order, and reads the next small ones ahead to hide the latency of providers.
//!
//! Each read ahead is a task that copies a whole object into memory, so a slow client keeps no request to a provider
//! open. The copy is paid for with spare body memory, which is never waited for, and all of which is at most a third of
//! the budget. So the copies that wait for an earlier object cannot starve its read. Without spare memory, objects are
//! opened one at a time.

use std::collections::VecDeque;

use api_s3::port::{BucketName, Error, ObjectInfo, ObjectKey};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use node_storage::objects::Taken;
use raft_trace::requester::Requester;
use tokio::task::JoinHandle;

use super::selection::SelectedObjects;
use crate::store::{Download, ObjectRef, Store, UnopenedDownload};

/// The most objects that are read at once, and so the most GETs that an abandoned download wastes.
const MAX_WINDOW: usize = 8;
/// A larger object is streamed at the client's pace.
const MAX_SMALL_BYTES: u64 = 256 << 10;
/// Reserved in addition to an object's size, for its task and its request.
const OVERHEAD_BYTES: u64 = 64 << 10;

pub(super) struct OpenObject {
    pub(super) info: ObjectInfo,
    pub(super) pieces: BoxStream<'static, Result<Bytes, Error>>,
}

pub(super) struct ObjectReader {
    store: Store,
    bucket: BucketName,
    left: VecDeque<(ObjectKey, Option<u64>)>,
    window: Window<JoinHandle<Result<ReadAhead, Error>>>,
}

enum ReadAhead {
    Buffered(Box<OpenObject>),
    /// A larger object has replaced the listed one.
    TooLarge(Box<UnopenedDownload>),
}

impl ObjectReader {
    pub(super) fn new(store: Store, bucket: BucketName, objects: SelectedObjects) -> Self {
        Self {
            store,
            bucket,
            left: objects.into_iter().collect(),
            window: Window::new(),
        }
    }

    /// The next object, or why it cannot be opened.
    pub(super) async fn next(&mut self) -> Option<(ObjectKey, Result<OpenObject, Error>)> {
        let task = self.window.advance(|offset| {
            let (key, size) = self.left.get(offset)?;
            let size = size.filter(|size| *size <= MAX_SMALL_BYTES)?;
            let memory = self.store.take_for_read_ahead(size + OVERHEAD_BYTES)?;
            let read = read_whole(self.store.clone(), current(&self.bucket, key), size, memory);
            Some(tokio::spawn(Requester::current().scope(read)))
        });
        let (key, _) = self.left.pop_front()?;
        let opened = match task {
            Some(task) => match task.await.unwrap_or(Err(Error::Internal)) {
                Ok(ReadAhead::Buffered(object)) => Ok(*object),
                Ok(ReadAhead::TooLarge(unopened)) => self.store.open(*unopened, u64::MAX).await.map(streamed),
                Err(error) => Err(error),
            },
            None => self
                .store
                .get(&current(&self.bucket, &key), u64::MAX)
                .await
                .map(streamed),
        };
        Some((key, opened))
    }
}

fn current(bucket: &BucketName, key: &ObjectKey) -> ObjectRef {
    ObjectRef {
        bucket: bucket.clone(),
        key: key.clone(),
        version: None,
    }
}

fn streamed(download: Download) -> OpenObject {
    let info = download.info.clone();
    let pieces = stream::try_unfold(download, |mut download| async move {
        let piece = download.piece().await?;
        Ok::<_, Error>(piece.map(|piece| (piece, download)))
    });
    OpenObject {
        info,
        pieces: pieces.boxed(),
    }
}

/// Reads an object into `memory`, which covers `listed_size`. As with a streamed object, a failure after it was opened
/// is an error among its pieces.
async fn read_whole(
    store: Store,
    object: ObjectRef,
    listed_size: u64,
    memory: Taken,
) -> Result<ReadAhead, Error> {
    let unopened = store.begin_get(&object).await?;
    if unopened.info.size > listed_size {
        return Ok(ReadAhead::TooLarge(Box::new(unopened)));
    }
    let mut download = store.open(unopened, u64::MAX).await?;
    let content = copy_content(&mut download)
        .await
        .map(|content| memory.attach(content));
    Ok(ReadAhead::Buffered(Box::new(OpenObject {
        info: download.info,
        pieces: stream::iter([content]).boxed(),
    })))
}

/// The pieces themselves would keep the read's reservation, which is not spare memory.
async fn copy_content(download: &mut Download) -> Result<Bytes, Error> {
    let mut content = Vec::with_capacity(download.info.size as usize);
    while let Some(piece) = download.piece().await? {
        content.extend_from_slice(&piece);
    }
    Ok(content.into())
}

/// A sliding window of started reads. It grows by one with each object, so that an early failure wastes few.
struct Window<T> {
    /// The reads of the next objects, without a gap.
    started: VecDeque<T>,
    size: usize,
}

impl<T> Window<T> {
    fn new() -> Self {
        Self {
            started: VecDeque::new(),
            size: 0,
        }
    }

    /// Fills the window, and returns the read of the next object if it has one. `start` gets an object's distance from
    /// the next one. Nothing starts behind an object that it refuses, so no memory is held during a long transfer.
    fn advance(&mut self, mut start: impl FnMut(usize) -> Option<T>) -> Option<T> {
        self.size = (self.size + 1).min(MAX_WINDOW);
        while self.started.len() < self.size
            && let Some(read) = start(self.started.len())
        {
            self.started.push_back(read);
        }
        self.started.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::Window;

    #[test]
    fn the_window_grows_and_stops_before_a_large_object() {
        const LARGE: usize = 18;
        let mut window = Window::new();
        let mut started = Vec::new();
        let mut ahead = Vec::new();
        for next in 0..20 {
            let read = window.advance(|offset| {
                let object = Some(next + offset).filter(|object| *object != LARGE)?;
                started.push(object);
                Some(object)
            });
            assert_eq!(read, (next != LARGE).then_some(next));
            ahead.push(window.started.len());
        }
        assert_eq!(
            ahead,
            [0, 1, 2, 3, 4, 5, 6, 7, 7, 7, 7, 6, 5, 4, 3, 2, 1, 0, 0, 7]
        );
        assert!(started.is_sorted_by(|one, other| one < other), "{started:?}");
    }
}
