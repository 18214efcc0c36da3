use crate::codec::record;
use crate::names::PrincipalName;
use crate::records::{FormerNameRecord, NameKind, PersonRecord, UserRecord};
use crate::time::MillisUtc;

record! {
    /// Creates, replaces or deletes a user with its access keys.
    pub struct PutUser {
        /// Its name.
        1 => name: PrincipalName,
        /// Rejected if the row has another revision; a missing row has 0.
        2 => revision: u64,
        /// At most [`limits::USER_RECORD`](crate::limits::USER_RECORD) bytes. `None` deletes the user.
        3 => user: Option<UserRecord>,
    }
}

record! {
    /// Ends a console session.
    pub struct LogOut {
        /// When the session would have expired.
        1 => expires: MillisUtc,
        /// The session.
        2 => id: u64,
    }
}

record! {
    /// Records the name of a user or bucket before it is deleted, or releases a user's name.
    pub struct PutFormerName {
        /// What it names.
        1 => kind: NameKind,
        /// The name.
        2 => name: String,
        /// Replaces its row.
        3 => record: FormerNameRecord,
    }
}

impl PutFormerName {
    /// The command that stores `record`.
    #[must_use]
    pub fn new(kind: NameKind, name: &str, record: FormerNameRecord) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            record,
        }
    }
}

record! {
    /// Stores or deletes the record of a person.
    pub struct PutPerson {
        /// The person's user name.
        1 => name: PrincipalName,
        /// `None` deletes the record.
        2 => person: Option<PersonRecord>,
    }
}

impl PutPerson {
    /// The command for this name.
    #[must_use]
    pub fn new(name: PrincipalName, person: Option<PersonRecord>) -> Self {
        Self { name, person }
    }
}
