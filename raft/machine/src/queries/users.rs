//! Managed users, and logouts of the console.

use raft_types::keys::{KeyRange, LogoutKey, PrincipalKey, Table};
use raft_types::records::UserRecord;
use raft_types::{MillisUtc, PrincipalName};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// A managed user.
pub fn user(tables: &impl ReadTables, name: &PrincipalName) -> Result<Option<UserRecord>, Fault> {
    rows::get(tables, &PrincipalKey { name: name.clone() })
}

/// All managed users, in the order of their names.
pub fn users(tables: &impl ReadTables) -> Result<Vec<(PrincipalName, UserRecord)>, Fault> {
    let rows = rows::page::<PrincipalKey>(tables, &KeyRange::of_table(Table::Principals), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, user)| (key.name, user)).collect())
}

/// Whether a console session was logged out.
pub fn is_logged_out(tables: &impl ReadTables, expires: MillisUtc, id: u64) -> Result<bool, Fault> {
    Ok(rows::get(tables, &LogoutKey { expires, id })?.is_some())
}
