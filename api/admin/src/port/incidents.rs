use serde::Serialize;

/// A recorded invariant violation. The command that detected it was rejected and changed nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Incident {
    /// Where in the log it was found.
    pub id: String,
    /// Which invariant, in one word.
    pub kind: String,
    /// Details of the violation, with the ids involved.
    pub detail: String,
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
}
