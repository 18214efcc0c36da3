use serde::Serialize;

/// An earlier incarnation whose data is retained even if no object refers to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Quarantine {
    /// The quarantined incarnation.
    pub incarnation: u32,
    /// The incarnation that a restore or recovery started after it.
    pub followed_by: u32,
    /// Time up to which the metadata covers the quarantined incarnation, in milliseconds since 1970.
    pub known_until_ms: u64,
    /// Its known epochs that have not been swept. There may be others.
    pub epochs: u64,
    /// When an admin ended the quarantine, in milliseconds since 1970; `None` while it is active.
    pub ended_ms: Option<u64>,
}
