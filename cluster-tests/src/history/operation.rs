//! One client request and its outcome.

use std::fmt;
use std::sync::Arc;

use crate::history::Value;

/// A point in time: nanoseconds since the recording began. No two events of a recording share one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Moment(pub u64);

/// What was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Call {
    /// PUT of this value.
    Put(Value),
    /// DELETE.
    Delete,
    /// GET.
    Get,
    /// HEAD.
    Head,
    /// What a LIST said of this key.
    List,
}

/// On what condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Condition {
    /// None.
    Always,
    /// `If-None-Match: *`.
    IfAbsent,
    /// `If-Match` with the ETag of this value.
    IfIs(Value),
}

/// A clear answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The write took effect.
    Done,
    /// The read saw this value.
    Found(Value),
    /// There is no such key (404), which says something of the key.
    Absent,
    /// The condition did not hold (412, of a read also 304), which says something of the key.
    ConditionFailed,
    /// Any other 4xx: it did not happen, and says nothing of the key.
    Refused,
}

/// What became of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// A clear answer came.
    Replied {
        /// When it was there as a whole.
        at: Moment,
        /// What it said.
        reply: Reply,
    },
    /// None came, or a 5xx: it takes effect once, at any time after it was sent, or never.
    Unknown,
}

/// One request of a client and what became of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Who asked.
    pub client: Arc<str>,
    /// The key that it is about.
    pub key: Arc<str>,
    /// What was asked for.
    pub call: Call,
    /// On what condition.
    pub only_if: Condition,
    /// When, before the first byte was sent.
    pub invoked: Moment,
    /// What became of it.
    pub outcome: Outcome,
}

impl Operation {
    /// When its clear answer was there.
    pub fn returned(&self) -> Option<Moment> {
        match self.outcome {
            Outcome::Replied { at, .. } => Some(at),
            Outcome::Unknown => None,
        }
    }

    /// Its clear answer.
    pub fn reply(&self) -> Option<Reply> {
        match self.outcome {
            Outcome::Replied { reply, .. } => Some(reply),
            Outcome::Unknown => None,
        }
    }

    /// What it writes if it takes effect.
    pub fn writes(&self) -> Option<Value> {
        match self.call {
            Call::Put(value) => Some(value),
            _ => None,
        }
    }

    /// Whether its answer was there before `other` was sent.
    pub fn precedes(&self, other: &Self) -> bool {
        self.returned().is_some_and(|at| at < other.invoked)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, rest) = (self.0 / 1_000_000_000, self.0 % 1_000_000_000);
        f.pad(&format!("{seconds}.{rest:09}"))
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put(value) => write!(f, "PUT {value}"),
            Self::Delete => f.write_str("DELETE"),
            Self::Get => f.write_str("GET"),
            Self::Head => f.write_str("HEAD"),
            Self::List => f.write_str("LIST"),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Always => Ok(()),
            Self::IfAbsent => f.write_str(" if absent"),
            Self::IfIs(value) => write!(f, " if {value}"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("unknown"),
            Self::Replied { reply, .. } => match reply {
                Reply::Done => f.write_str("done"),
                Reply::Found(value) => write!(f, "{value}"),
                Reply::Absent => f.write_str("absent"),
                Reply::ConditionFailed => f.write_str("condition failed"),
                Reply::Refused => f.write_str("refused"),
            },
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let returned = self.returned().map(|at| at.to_string());
        let request = format!("{}{}", self.call, self.only_if);
        write!(
            f,
            "{:>14} .. {:<14} {:<10} {request:<22} -> {}",
            self.invoked,
            returned.unwrap_or_default(),
            self.client,
            self.outcome
        )
    }
}
