//! Downloads a folder or a selection as a streamed ZIP file.
//!
//! The checksum of an entry is known only at its end, so it follows the content. Streaming readers such as Java's accept
//! that only with Deflate, which marks its own end.

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Arc;

use api_s3::port::{Error, UnixMillis};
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
use zip::{CompressionMethod, DateTime, ZipWriter};

use super::read_ahead::ObjectReader;
use super::selection::Selection;
use super::{attachment, file_name, folder_of};
use crate::context::ConsoleContext;
use crate::problem::Problem;
use crate::reply::{Reply, reply};

/// The entry that names the objects that could not be read.
const OMISSIONS: &str = "NOT-INCLUDED.txt";

/// From this size, an entry needs ZIP64, because the fastest level of Deflate can add an eighth.
const LARGE_ENTRY: u64 = 7 << 29;

type Sender = mpsc::Sender<Result<Bytes, Error>>;

pub(crate) async fn download(context: &ConsoleContext<'_>) -> Result<Reply, Problem> {
    let bucket = context.params.bucket_or_alias()?;
    let prefix = context.params.get("prefix");
    // Scopes do not name aliases. The gateway checks each object in any case.
    if bucket.alias().is_none() && !context.can(Action::Read, &bucket, prefix) {
        return Err(Error::AccessDenied.into());
    }
    context.store.admit()?;
    // A bucket that cannot be opened gets an error page instead of an archive of omissions.
    if bucket.alias().is_none() {
        context.store.rights(&bucket).await?;
    }
    let name = format!(
        "{}.zip",
        Some(file_name(prefix))
            .filter(|name| !name.is_empty())
            .unwrap_or(bucket.as_str())
    );
    let objects = Selection::of(&context.params).objects(context).await?;
    let archive = Archive {
        objects: ObjectReader::new(context.store.clone(), bucket, objects),
        skipped: folder_of(prefix).len(),
    };
    let requester = context.store.admit_transfer()?;
    let (sender, mut receiver) = mpsc::channel(1);
    // Ends at its next send once the response is dropped. An error after the first bytes breaks the connection.
    tokio::spawn(requester.scope(async move {
        if let Err(error) = archive.write(&sender).await {
            tracing::info!(%error, "a folder download broke off");
            let cause = error.downcast::<Error>().map_or(Error::Internal, |cause| *cause);
            let _ = sender.send(Err(cause)).await;
        }
    }));
    // Until the first bytes are sent, a failure can still get an error page.
    let first = receiver.recv().await.ok_or(Error::Internal)??;
    let rest = stream::poll_fn(move |context| receiver.poll_recv(context));
    let body = StreamBody::new(stream::iter([Ok(first)]).chain(rest).map_ok(Frame::data));
    let mut response = reply(StatusCode::OK, "application/zip", "").map(|_| body.boxed_unsync());
    response
        .headers_mut()
        .insert(CONTENT_DISPOSITION, attachment(&name)?);
    Ok(response)
}

struct Archive {
    objects: ObjectReader,
    /// Bytes of each key that name the folder.
    skipped: usize,
}

impl Archive {
    async fn write(mut self, sender: &Sender) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let pending = Pending::default();
        let mut paths = HashSet::new();
        let mut zip = ZipWriter::new_stream(pending.clone());
        let flush = async || {
            let bytes = std::mem::take(&mut *pending.0.lock());
            sender.send(Ok(bytes.into())).await
        };
        let deflated = SimpleFileOptions::default()
            .compression_method(CompressionMethod::Deflated)
            .compression_level(Some(1));
        let mut omissions = Vec::new();
        while let Some((key, opened)) = self.objects.next().await {
            let mut download = match opened {
                Ok(download) => download,
                Err(error) => {
                    let problem = Problem::from(error.clone());
                    // These say nothing about the object, so an archive without it would only look complete.
                    if problem.status.is_server_error() || problem.status == StatusCode::TOO_MANY_REQUESTS {
                        return Err(error.into());
                    }
                    omissions.push(format!("{:?}: {}\n", key.as_str(), problem.message));
                    continue;
                }
            };
            let relative = &key.as_str()[self.skipped..];
            let modified = zip_time(download.info.last_modified).unwrap_or_default();
            if download.info.size == 0 && key.as_str().ends_with('/') {
                // A folder marker is not a file. Reading to its end logs the request as complete.
                download.pieces.try_next().await?;
                // The marker of the downloaded folder itself has no relative path.
                if let Some(folder) = relative.strip_suffix('/') {
                    let path = format!("{}/", safe_path(folder));
                    if paths.insert(path.clone()) {
                        zip.add_directory(path, SimpleFileOptions::default().last_modified_time(modified))?;
                        flush().await?;
                    }
                }
                continue;
            }
            let path = unique(&mut paths, safe_path(relative));
            let options = deflated.large_file(download.info.size >= LARGE_ENTRY);
            zip.start_file(path, options.last_modified_time(modified))?;
            while let Some(piece) = download.pieces.try_next().await? {
                let compress = move || zip.write_all(&piece).map(|()| zip);
                zip = raft_time::spawn_blocking(compress).await??;
                flush().await?;
            }
        }
        if !omissions.is_empty() {
            zip.start_file(unique(&mut paths, OMISSIONS.to_owned()), deflated)?;
            for line in omissions {
                zip.write_all(line.as_bytes())?;
                flush().await?;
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

fn unique(taken: &mut HashSet<String>, mut path: String) -> String {
    while !taken.insert(path.clone()) {
        path.push('~');
    }
    path
}

/// A path that stays inside the directory into which it is extracted, on Windows too.
fn safe_path(key: &str) -> String {
    key.split('/').map(safe_segment).collect::<Vec<_>>().join("/")
}

/// Windows reads a colon as a drive or a stream, and ignores trailing dots and spaces.
fn safe_segment(segment: &str) -> String {
    let name = segment.replace(|c: char| c == '\\' || c == ':' || c.is_control(), "_");
    if name.trim_end_matches(['.', ' ']).is_empty() || is_windows_device(&name) {
        format!("_{name}")
    } else {
        name
    }
}

fn is_windows_device(name: &str) -> bool {
    let stem = name
        .split('.')
        .next()
        .unwrap_or_default()
        .trim_end()
        .to_ascii_uppercase();
    matches!(
        stem.as_str(),
        "CON" | "CONIN$" | "CONOUT$" | "PRN" | "AUX" | "NUL"
    ) || matches!(stem.strip_suffix(char::is_numeric), Some("COM" | "LPT"))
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

#[cfg(test)]
mod tests {
    use super::safe_path;

    #[test]
    fn entries_stay_inside_the_directory() {
        for (key, path) in [
            ("console/.a b.txt", "console/.a b.txt"),
            ("C:/w", "C_/w"),
            ("a/file:stream", "a/file_stream"),
            ("/../.. /w", "_/_../_.. /w"),
            ("..\\w", ".._w"),
            ("nul.txt/COM1", "_nul.txt/_COM1"),
        ] {
            assert_eq!(safe_path(key), path);
        }
    }
}
