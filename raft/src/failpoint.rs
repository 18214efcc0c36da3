//! Failpoints: places where a test pauses the process to inject a fault (`docs/dev/crash-points.md`).
//!
//! A failpoint is armed while a Unix socket with its name exists in the [`folder`]. A task that reaches it connects,
//! which notifies the test, and waits until the test disconnects. Several failpoints may share one location; they
//! differ in what the test does during the pause.
//!
//! A simulation, which runs all nodes on one thread, installs a hook instead.
//!
//! Failpoints exist only in builds with debug assertions. In other builds [`folder`] is always `None` and the rest is
//! dead code.

use std::cell::Cell;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_types::Command;
use raft_types::secrets::ChangeSecrets;

/// The names of the points at one place.
pub type Points = &'static [&'static str];

/// What a test wants of the step at a point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It goes on.
    Pass,
    /// It fails, where it is one that can.
    Fail,
}

/// Returns how long a task pauses at these points, of which there is at least one, and how its step ends.
pub type Hook = fn(Points) -> (Duration, Verdict);

thread_local! {
    static HOOK: Cell<Option<Hook>> = const { Cell::new(None) };
}

/// Sets the calling thread's hook. Only builds with debug assertions call it.
pub fn install(hook: Hook) {
    HOOK.set(Some(hook));
}

#[inline]
fn hook() -> Option<Hook> {
    if cfg!(debug_assertions) { HOOK.get() } else { None }
}

/// The folder through which a test reaches into this process, if there is one.
#[inline]
pub fn folder() -> Option<&'static Path> {
    #[cfg(debug_assertions)]
    {
        static FOLDER: std::sync::OnceLock<Option<PathBuf>> = std::sync::OnceLock::new();
        let named = || std::env::var_os("HOLDFAST_TEST_HOOKS").map(PathBuf::from);
        FOLDER.get_or_init(named).as_deref()
    }
    #[cfg(not(debug_assertions))]
    None
}

/// Waits as long as a test holds one of these points.
#[inline]
pub async fn reach(points: Points) -> Verdict {
    if let Some(hook) = hook().filter(|_| !points.is_empty()) {
        let (pause, verdict) = hook(points);
        if !pause.is_zero() {
            // Boxed, so that the timer does not enlarge the future of every caller.
            Box::pin(tokio::time::sleep(pause)).await;
        }
        return verdict;
    }
    let Some(socket) = armed(points) else {
        return Verdict::Pass;
    };
    let held = raft_time::spawn_blocking(move || wait_at(&socket));
    held.await.unwrap_or(Verdict::Pass)
}

/// As [`reach`], on a thread that may block.
#[inline]
pub(crate) fn reach_blocking(points: Points) -> Verdict {
    if let Some(hook) = hook() {
        // A pause would stop every simulated node.
        let (_, verdict) = hook(points);
        return verdict;
    }
    armed(points).map_or(Verdict::Pass, |socket| wait_at(&socket))
}

/// The failpoints before a command is sent, and those before its outcome is returned to the caller.
#[inline]
pub(crate) fn around(command: &Command) -> (Points, Points) {
    if folder().is_none() && hook().is_none() {
        return (&[], &[]);
    }
    match command {
        Command::OpenEpoch(_) => (&["cp_p1"], &["cp_p2"]),
        Command::CommitObject(_) | Command::CommitCopy(_) => (
            &[
                "cp_p4", "cp_p5", "cp_p9", "cp_p11", "cp_p12", "cp_p14", "cp_p15", "cp_z1",
            ],
            &["cp_p6", "cp_p7"],
        ),
        Command::RecordSweep(_) => (&["cp_p13"], &[]),
        Command::GiveUpAttempts(_) => (&["cp_p16", "cp_r5"], &[]),
        Command::DeleteObjects(_) => (&["cp_d1", "cp_d5"], &["cp_d2"]),
        Command::CopyReference(_) => (&["cp_c1"], &["cp_c3"]),
        Command::CommitPart(_) => (&["cp_m1", "cp_m2", "cp_m4"], &[]),
        Command::CompleteUpload(_) => (&["cp_m5", "cp_m7"], &["cp_m3"]),
        Command::AbortUpload(_) => (&["cp_m8"], &[]),
        Command::ExpireObjects(_) => (&["cp_l1c"], &[]),
        Command::Release(_) => (&["cp_m6"], &[]),
        Command::AddReplica(_) => (&["cp_r1", "cp_r2", "cp_r4"], &[]),
        Command::MarkSuspect(_) => (&["cp_r3"], &[]),
        Command::RemoveReplica(_) => (&["cp_b1", "cp_b3", "cp_t2"], &[]),
        Command::AddShards(_) => (&["cp_e1", "cp_e2", "cp_e5"], &[]),
        Command::RetireReplica(_) => (&["cp_e3", "cp_e4"], &[]),
        Command::SetClass(_) => (&["cp_t1"], &[]),
        Command::RetireNode(_) => (&[], &["cp_s3"]),
        Command::RewrapBucketKeys(_) | Command::RewrapDataKeys(_) | Command::ReplaceBlobs(_) => {
            (&["key_batch"], &[])
        }
        Command::ChangeSecrets(change) if matches!(**change, ChangeSecrets::Complete(_)) => {
            (&["key_phase"], &[])
        }
        Command::ConfirmDeleted(_) => (&["cp_g1"], &[]),
        _ => (&[], &[]),
    }
}

#[inline]
fn armed(points: Points) -> Option<PathBuf> {
    let folder = folder()?;
    points
        .iter()
        .map(|point| folder.join(point))
        .find(|socket| socket.exists())
}

fn wait_at(socket: &Path) -> Verdict {
    // A byte asks for a failure. Any other end means that the test has let go, or is gone.
    match UnixStream::connect(socket).and_then(|mut test| test.read_exact(&mut [0])) {
        Ok(()) => Verdict::Fail,
        Err(_) => Verdict::Pass,
    }
}
