//! Captures log output during a test.

use std::cell::RefCell;
use std::io::Write;
use std::sync::LazyLock;

use tracing::Dispatch;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::fmt::MakeWriter;

thread_local! {
    /// What this thread said: a test has one of its own, with everything that it serves.
    static SAID: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Keeps what each thread says.
struct OfThread;

impl Write for OfThread {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        SAID.with_borrow_mut(|said| said.extend_from_slice(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for OfThread {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self
    }
}

/// Captures this thread's log until the guard is dropped.
pub(crate) fn keep() -> DefaultGuard {
    let subscriber = tracing_subscriber::fmt()
        .json()
        .with_max_level(tracing::Level::INFO)
        .with_writer(OfThread);
    // With a single subscriber, tracing would cache the disinterest of other tests' threads in a call site.
    static SECOND: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(tracing_subscriber::registry()));
    LazyLock::force(&SECOND);
    tracing::subscriber::set_default(subscriber.finish())
}

/// What this thread has said so far, line by line.
pub(crate) fn lines() -> Vec<serde_json::Value> {
    let said = SAID.with_borrow(Clone::clone);
    let text = String::from_utf8(said).expect("text");
    text.lines()
        .map(|line| serde_json::from_str(line).expect("an object"))
        .collect()
}

/// The `reason` field of each of this thread's lines whose message starts with `prefix`.
pub(crate) fn reasons(prefix: &str) -> Vec<String> {
    let mut reasons = Vec::new();
    for line in lines() {
        let fields = &line["fields"];
        if fields["message"]
            .as_str()
            .is_some_and(|text| text.starts_with(prefix))
        {
            reasons.push(fields["reason"].as_str().expect("a reason").to_owned());
        }
    }
    reasons
}
