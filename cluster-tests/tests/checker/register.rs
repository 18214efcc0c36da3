//! An executable model of one key, independent of the checker's model.

use cluster_tests::history::{Call, Condition, Reply, Value};

/// The register behind one key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Register(pub(crate) Option<Value>);

impl Register {
    /// Serves one request, all at once.
    pub(crate) fn serve(&mut self, call: Call, only_if: Condition) -> Reply {
        let writes = matches!(call, Call::Put(_) | Call::Delete);
        let refusal = match (only_if, self.0) {
            (Condition::Always, _) | (Condition::IfAbsent, None) => None,
            (Condition::IfAbsent, Some(_)) => Some(Reply::ConditionFailed),
            (Condition::IfIs(_), None) => Some(Reply::Absent),
            (Condition::IfIs(expected), Some(held)) => (expected != held).then_some(Reply::ConditionFailed),
        };
        if let Some(refusal) = refusal {
            return refusal;
        }
        if writes {
            self.0 = match call {
                Call::Put(value) => Some(value),
                _ => None,
            };
            return Reply::Done;
        }
        self.0.map_or(Reply::Absent, Reply::Found)
    }
}
