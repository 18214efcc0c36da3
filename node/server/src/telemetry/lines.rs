//! Queues log lines for standard error, so that a slow log reader never blocks a request.

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tracing_subscriber::fmt::MakeWriter;

/// Bytes of lines that may wait. A reader that is slower than this for long loses lines, which is
/// said in the log and counted, instead of stopping the process.
const CAPACITY: usize = 4 << 20;

/// Bytes of audit lines that may wait beside those: about 100,000 lines. No other line can take this space.
const AUDIT_CAPACITY: usize = 32 << 20;

/// How long access lines collect after a write, so that a busy node does not wake the thread for each request.
const BATCH_DELAY: Duration = Duration::from_millis(5);

/// Where lines wait. Cheap to clone.
#[derive(Clone)]
pub(super) struct Lines(Arc<Queue>);

struct Queue {
    waiting: Mutex<Waiting>,
    arrived: Condvar,
    /// Ends the batch delay.
    urgent: Condvar,
}

#[derive(Default)]
struct Waiting {
    /// All lines, in order.
    bytes: Vec<u8>,
    /// How many of the bytes belong to audit lines.
    audit_bytes: usize,
    dropped: u64,
    closed: bool,
    /// Whether a line other than an access line is queued. It may be the last one before an abort.
    is_urgent: bool,
}

/// Writes what waits; writes the rest when it is dropped.
pub(super) struct LineWriter {
    lines: Lines,
    thread: Option<JoinHandle<()>>,
}

impl Lines {
    /// Starts a thread that writes lines to `sink`. `lost` makes the line that says how many were
    /// dropped.
    pub(super) fn start(
        mut sink: impl Write + Send + 'static,
        lost: impl Fn(u64) -> String + Send + 'static,
    ) -> io::Result<(Self, LineWriter)> {
        let lines = Self(Arc::new(Queue {
            waiting: Mutex::default(),
            arrived: Condvar::new(),
            urgent: Condvar::new(),
        }));
        let queue = lines.clone();
        let thread = thread::Builder::new().name("log".to_owned()).spawn(move || {
            let mut bytes = Vec::new();
            while let Some(dropped) = queue.take(&mut bytes) {
                // There is nowhere to report that the log cannot be written.
                let _ = sink.write_all(&bytes);
                if dropped > 0 {
                    ::metrics::counter!(node_common::names::LOG_LINES_DROPPED).increment(dropped);
                    let _ = sink.write_all(lost(dropped).as_bytes());
                }
                let _ = sink.flush();
                bytes.clear();
                bytes.shrink_to(2 * CAPACITY);
            }
        })?;
        Ok((
            lines.clone(),
            LineWriter {
                lines,
                thread: Some(thread),
            },
        ))
    }

    fn push(&self, line: &[u8], target: &str) {
        let is_urgent = target != super::requests::ACCESS;
        let is_audit = target == node_common::audit::TARGET;
        let mut waiting = self.0.waiting.lock();
        let free = if is_audit {
            AUDIT_CAPACITY - waiting.audit_bytes
        } else {
            CAPACITY - (waiting.bytes.len() - waiting.audit_bytes)
        };
        if line.len() > free {
            waiting.dropped += 1;
        } else {
            waiting.bytes.extend_from_slice(line);
            if is_audit {
                waiting.audit_bytes += line.len();
            }
        }
        waiting.is_urgent |= is_urgent;
        drop(waiting);
        self.0.arrived.notify_one();
        if is_urgent {
            self.0.urgent.notify_one();
        }
    }

    /// Waits for lines and takes them all; `None` once nothing more will come.
    fn take(&self, into: &mut Vec<u8>) -> Option<u64> {
        let mut waiting = self.0.waiting.lock();
        if !waiting.is_urgent && !waiting.closed {
            self.0.urgent.wait_for(&mut waiting, BATCH_DELAY);
        }
        while waiting.bytes.is_empty() && waiting.dropped == 0 {
            if waiting.closed {
                return None;
            }
            self.0.arrived.wait(&mut waiting);
        }
        waiting.is_urgent = false;
        waiting.audit_bytes = 0;
        mem::swap(&mut waiting.bytes, into);
        Some(mem::take(&mut waiting.dropped))
    }
}

impl Drop for LineWriter {
    fn drop(&mut self) {
        self.lines.0.waiting.lock().closed = true;
        self.lines.0.arrived.notify_one();
        if let Some(thread) = self.thread.take() {
            // It ends by itself once it has written everything; a panic in it was reported.
            let _ = thread.join();
        }
    }
}

/// Takes one formatted line, which the subscriber hands over in a single call.
pub(super) struct LineSink<'a>(&'a Lines, Option<(&'static str, tracing::Level)>);

impl Write for LineSink<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.push(line, self.1.map_or("", |(target, _)| target));
        if let Some((target, level)) = self.1 {
            super::recent::keep(target, level, line);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Lines {
    type Writer = LineSink<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        LineSink(self, None)
    }

    fn make_writer_for(&'a self, metadata: &tracing::Metadata<'_>) -> Self::Writer {
        let target = [super::requests::ACCESS, node_common::audit::TARGET]
            .into_iter()
            .find(|known| *known == metadata.target());
        LineSink(self, Some((target.unwrap_or_default(), *metadata.level())))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

    use super::*;

    /// A sink that takes one write at a time, when it is let.
    struct Gated {
        permits: Receiver<()>,
        written: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for Gated {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let _ = self.permits.recv();
            self.written.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn gated() -> (Gated, SyncSender<()>, Arc<Mutex<Vec<u8>>>) {
        let (permit, permits) = sync_channel(64);
        let written = Arc::new(Mutex::new(Vec::new()));
        (
            Gated {
                permits,
                written: Arc::clone(&written),
            },
            permit,
            written,
        )
    }

    #[test]
    fn every_line_is_written_before_the_writer_is_gone() {
        let (sink, permit, written) = gated();
        let (lines, writer) = Lines::start(sink, |lost| format!("lost {lost}\n")).unwrap();
        drop(permit);
        for number in 0..1000 {
            lines
                .make_writer()
                .write_all(format!("{number}\n").as_bytes())
                .unwrap();
        }
        drop(writer);
        let expected: String = (0..1000).map(|number| format!("{number}\n")).collect();
        assert_eq!(String::from_utf8(written.lock().clone()).unwrap(), expected);
    }

    #[test]
    fn only_access_lines_wait_for_a_batch() {
        let lines = Lines(Arc::new(Queue {
            waiting: Mutex::default(),
            arrived: Condvar::new(),
            urgent: Condvar::new(),
        }));
        for (target, is_urgent) in [
            ("", true),
            (crate::telemetry::requests::ACCESS, false),
            (node_common::audit::TARGET, true),
        ] {
            let mut sink = LineSink(&lines, Some((target, tracing::Level::INFO)));
            sink.write_all(b"{}\n").unwrap();
            assert_eq!(lines.0.waiting.lock().is_urgent, is_urgent, "{target}");
            let mut taken = Vec::new();
            assert_eq!(lines.take(&mut taken), Some(0));
            assert_eq!(taken, b"{}\n");
        }
    }

    #[test]
    fn other_lines_never_displace_audit_lines() {
        let lines = Lines(Arc::new(Queue {
            waiting: Mutex::default(),
            arrived: Condvar::new(),
            urgent: Condvar::new(),
        }));
        let access = vec![b'x'; 1 << 20];
        let audit = vec![b'a'; 1 << 20];
        // The second round shows that taking the lines frees their space.
        for (audit_lines, dropped) in [(32, 6), (33, 7)] {
            for _ in 0..10 {
                lines.push(&access, crate::telemetry::requests::ACCESS);
            }
            for _ in 0..audit_lines {
                lines.push(&audit, node_common::audit::TARGET);
            }
            let mut taken = Vec::new();
            assert_eq!(lines.take(&mut taken), Some(dropped));
            assert_eq!(taken.len(), CAPACITY + AUDIT_CAPACITY);
            assert_eq!(&taken[CAPACITY - 1..=CAPACITY], b"xa");
        }
    }

    #[test]
    fn a_slow_reader_loses_lines_and_is_told_how_many() {
        let (sink, permit, written) = gated();
        let (lines, writer) = Lines::start(sink, |lost| format!("lost {lost}\n")).unwrap();
        let line = vec![b'x'; 1 << 20];
        // The thread may have taken the first lines already; what waits is bounded in any case.
        for _ in 0..20 {
            lines.make_writer().write_all(&line).unwrap();
            assert!(lines.0.waiting.lock().bytes.len() <= CAPACITY);
        }
        drop(permit);
        drop(writer);
        let written = written.lock();
        let text = String::from_utf8_lossy(&written);
        let whole = text.matches('x').count() >> 20;
        let lost: usize = text
            .lines()
            .filter_map(|line| line.rsplit_once("lost ")?.1.parse::<usize>().ok())
            .sum();
        assert!(lost > 0, "nothing was lost");
        assert_eq!(whole + lost, 20);
    }
}
