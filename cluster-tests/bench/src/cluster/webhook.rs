//! A webhook that records the numbers of the objects in its events.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use serde_json::Value;

use crate::cluster::store::KEY_DIGITS;

/// Sends new objects to the target `hook`.
pub(super) const NOTIFICATION_RULE: &str = "<NotificationConfiguration><QueueConfiguration>\
    <Queue>arn:minio:sqs::hook:webhook</Queue><Event>s3:ObjectCreated:*</Event>\
    </QueueConfiguration></NotificationConfiguration>";
const MAX_REQUEST_BYTES: u64 = 128 << 10;

/// Listens until the process ends.
pub(super) struct Webhook {
    pub(super) address: SocketAddr,
    received: Arc<Mutex<BTreeSet<usize>>>,
}

impl Webhook {
    pub(super) fn start() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let webhook = Self {
            address: listener.local_addr()?,
            received: Arc::default(),
        };
        let received = Arc::clone(&webhook.received);
        thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                let received = Arc::clone(&received);
                thread::spawn(move || serve(&stream, &received));
            }
        });
        Ok(webhook)
    }

    pub(super) fn first_missing(&self, from: usize) -> usize {
        let received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        from + (from..).take_while(|number| received.contains(number)).count()
    }
}

fn serve(mut stream: &TcpStream, received: &Mutex<BTreeSet<usize>>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let event = read_event(reader.by_ref().take(MAX_REQUEST_BYTES))?;
        received
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .extend(object_number(&event));
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n")?;
    }
}

/// Fails at the end of the connection.
fn read_event(mut request: impl BufRead) -> io::Result<Value> {
    let mut length: u64 = 0;
    for line in request.by_ref().lines() {
        let line = line?.to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
    }
    let mut body = Vec::new();
    request.take(length).read_to_end(&mut body)?;
    Ok(serde_json::from_slice(&body)?)
}

fn object_number(event: &Value) -> Option<usize> {
    let key = event["Records"][0]["s3"]["object"]["key"].as_str()?;
    key.get(key.len().checked_sub(KEY_DIGITS)?..)?.parse().ok()
}
