//! Downloads a folder as a ZIP file, streamed without compression.

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Arc;

use api::port::{BucketName, ByteRange, Caller, Error, FindObject, ListEntry, ObjectGateway, UnixMillis};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use http::header::CONTENT_DISPOSITION;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;
use raft_types::records::Action;
use tokio::sync::mpsc;
use zip::write::SimpleFileOptions;
use zip::{DateTime, ZipWriter};

use super::objects::{attachment, file_name, folder, folder_of};
use super::visit::{Problem, Visit, view};
use super::{Reply, reply};
use crate::objects::Gateway;

type Sender = mpsc::Sender<Result<Bytes, Error>>;

pub(super) async fn download(visit: &Visit<'_>) -> Result<Reply, Problem> {
    let (bucket, prefix) = (visit.params.bucket()?, visit.params.get("prefix"));
    if !visit.can(Action::Read, &bucket, prefix) {
        return Err(Error::AccessDenied.into());
    }
    visit.gateway().admit(&visit.caller)?;
    let name = format!(
        "{}.zip",
        Some(file_name(prefix))
            .filter(|name| !name.is_empty())
            .unwrap_or(bucket.as_str())
    );
    let archive = Archive {
        gateway: visit.gateway().clone(),
        caller: visit.caller.clone(),
        bucket,
        skipped: folder_of(prefix).len(),
        entries: folder(visit).await?,
    };
    let (sender, mut receiver) = mpsc::channel(1);
    // Ends at its next send once the response is dropped. An error breaks the connection.
    tokio::spawn(async move {
        if let Err(error) = archive.write(&sender).await {
            tracing::info!(%error, "a folder download broke off");
            let _ = sender.send(Err(Error::Internal)).await;
        }
    });
    let body =
        StreamBody::new(stream::poll_fn(move |context| receiver.poll_recv(context)).map_ok(Frame::data));
    let mut response = reply(StatusCode::OK, "application/zip", "").map(|_| body.boxed_unsync());
    response
        .headers_mut()
        .insert(CONTENT_DISPOSITION, attachment(&name)?);
    Ok(response)
}

struct Archive {
    gateway: Gateway,
    caller: Caller,
    bucket: BucketName,
    /// Bytes of each key that name the folder.
    skipped: usize,
    entries: Vec<ListEntry>,
}

impl Archive {
    async fn write(&self, sender: &Sender) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let (pending, mut paths) = (Pending::default(), HashSet::new());
        let mut zip = ZipWriter::new_stream(pending.clone());
        let flush = async || {
            let bytes = std::mem::take(&mut *pending.0.lock());
            sender.send(Ok(bytes.into())).await
        };
        let is_file = |entry: &&ListEntry| entry.size > 0 || !entry.key.as_str().ends_with('/');
        for entry in self.entries.iter().filter(is_file) {
            let request = FindObject {
                bucket: self.bucket.clone(),
                key: entry.key.clone(),
                part: None,
            };
            let view = view(&self.gateway, &self.caller).await?;
            let found = match self.gateway.find_object(view, self.caller.clone(), request).await {
                Err(Error::NoSuchKey { .. }) => continue,
                found => found?,
            };
            let (mut path, length) = (safe_path(&entry.key.as_str()[self.skipped..]), found.info.size);
            while !paths.insert(path.clone()) {
                path.push('~');
            }
            let options = SimpleFileOptions::default().large_file(length >= u32::MAX.into());
            zip.start_file(
                path,
                options.last_modified_time(zip_time(found.info.last_modified).unwrap_or_default()),
            )?;
            if length > 0 {
                let mut body = self
                    .gateway
                    .read_object(found.handle, ByteRange { offset: 0, length })
                    .await?;
                while let Some(piece) = body.next().await {
                    zip.write_all(&piece?)?;
                    flush().await?;
                }
            }
        }
        zip.finish()?;
        Ok(flush().await?)
    }
}

/// What the ZIP writer has produced and the response has not taken yet.
#[derive(Clone, Default)]
struct Pending(Arc<Mutex<Vec<u8>>>);

impl Write for Pending {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A path that stays inside the directory into which it is extracted.
fn safe_path(key: &str) -> String {
    let segment = |text: &str| match text {
        "" | "." | ".." => format!("_{text}"),
        _ => text.replace(|c: char| c == '\\' || c.is_control(), "_"),
    };
    key.split('/').map(segment).collect::<Vec<_>>().join("/")
}

fn zip_time(millis: UnixMillis) -> Option<DateTime> {
    let time = time::OffsetDateTime::from_unix_timestamp((millis.0 / 1000).try_into().ok()?).ok()?;
    let year = time.year().try_into().ok()?;
    DateTime::from_date_and_time(
        year,
        time.month().into(),
        time.day(),
        time.hour(),
        time.minute(),
        time.second(),
    )
    .ok()
}
