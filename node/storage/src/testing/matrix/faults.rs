//! The rows of the matrix: faults at the level of the backend trait. The adapter's own tests cover how HTTP statuses
//! and broken connections map to these errors.

use std::num::NonZeroUsize;
use std::time::Duration;

use node_backend::Operation::{Delete, Get, Head, List, Put};
use node_backend::fault::{Fault, MakeError, When};
use node_backend::{BackendKey, ErrorKind, Operation};

use crate::testing::CHUNK;

/// Where the stored bytes of another object lie.
pub(super) const OTHER: &str = "decoy/other";
/// Where those of an earlier version of the same object lie.
pub(super) const EARLIER: &str = "decoy/earlier";

/// Within the second chunk of a body: the first one has been handed out by then.
const MID_BODY: usize = CHUNK as usize * 3 / 2;
const EVERY: &[Operation] = &[Put, Get, Head, Delete, List];
const UNAVAILABLE: MakeError = || ErrorKind::Unavailable;

/// One way to misbehave.
#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) operations: &'static [Operation],
    pub(super) fault: Fault,
    pub(super) when: When,
    /// Whether reads of the identity meet it too, and not only requests for attempts.
    pub(super) hits_identity: bool,
}

impl Row {
    pub(super) fn hits(&self, operation: Operation) -> bool {
        self.operations.contains(&operation)
    }

    /// Whether the answer to this operation is that of a success in every respect, and nothing has happened.
    pub(super) fn lies_about(&self, operation: Operation) -> bool {
        self.hits(operation) && matches!(self.fault, Fault::Lie)
    }
}

pub(super) fn rows() -> Vec<Row> {
    let row = |name, operations: &'static [Operation], fault| Row {
        name,
        operations,
        fault,
        when: When::Always,
        hits_identity: false,
    };
    let outage = |name, error: MakeError| Row {
        hits_identity: true,
        ..row(name, EVERY, Fault::FailBefore(error))
    };
    let mistake = |key| Fault::Mistake(BackendKey::parse(key).unwrap());
    let later = || ErrorKind::Throttled {
        retry_after: Some(Duration::from_secs(1)),
    };
    let too_large = || ErrorKind::Invalid {
        what: "too large".into(),
    };
    vec![
        row("500", EVERY, Fault::FailBefore(UNAVAILABLE)),
        row(
            "503 SlowDown",
            EVERY,
            Fault::FailBefore(|| ErrorKind::Throttled { retry_after: None }),
        ),
        outage("429", later),
        outage("connection refused", UNAVAILABLE),
        outage("TLS failure", UNAVAILABLE),
        row("timeout before the effect", EVERY, Fault::FailBefore(UNAVAILABLE)),
        row("timeout after the effect", EVERY, Fault::FailAfter(UNAVAILABLE)),
        outage("credentials revoked", || ErrorKind::Denied),
        outage("redirect to another region", || ErrorKind::Denied),
        row("200 and lost", &[Put], Fault::Lie),
        row("wrong ETag", &[Put], Fault::WrongEvidence),
        row("PUT lands after its DELETE", &[Put], Fault::Late(UNAVAILABLE)),
        row("size limit", &[Put], Fault::FailBefore(too_large)),
        row("quota full", &[Put], Fault::FailBefore(|| ErrorKind::Full)),
        row(
            "200 and truncated",
            &[Put, Get],
            Fault::Truncate { keep: MID_BODY },
        ),
        row("flipped bit", &[Put, Get], Fault::FlipBit { at: MID_BODY }),
        row(
            "reset in mid-body",
            &[Get],
            Fault::Reset {
                keep: MID_BODY,
                error: UNAVAILABLE,
            },
        ),
        row("wrong object", &[Get], mistake(OTHER)),
        row("stale bytes", &[Get], mistake(EARLIER)),
        row("Range ignored", &[Get], Fault::IgnoreRange),
        Row {
            when: When::EveryOther,
            ..row(
                "flapping 404",
                &[Get, Head],
                Fault::FailBefore(|| ErrorKind::NotFound),
            )
        },
        row(
            "entries missing",
            &[List],
            Fault::Omit {
                every: NonZeroUsize::MIN,
            },
        ),
        row("entries twice", &[List], Fault::Duplicate),
        row("204 and not deleted", &[Delete], Fault::Lie),
    ]
}
