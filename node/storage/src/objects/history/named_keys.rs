//! Explains why a restored or copied object's named key cannot be used.

use node_common::human::moment;
use raft::View;
use raft_machine::{Fault, named_keys};
use raft_types::named_key::NamedKeyState;
use raft_types::records::ObjectRecord;

use crate::keys::named::{NamedKeyError, authorize};
use crate::objects::permissions::access::UsableBucket;

/// What keeps the owner of `bucket` from reading `object` there, each with its remedy.
pub fn key_warnings(
    tables: &View,
    bucket: &UsableBucket,
    object: &ObjectRecord,
) -> Result<Vec<String>, Fault> {
    let mut warnings = Vec::new();
    let Some(name) = named_keys::of_object(tables, object)? else {
        return Ok(warnings);
    };
    let Some(key) = named_keys::get(tables, &name)? else {
        return Ok(warnings);
    };
    match key.state {
        // Objects under a destroyed key are skipped.
        NamedKeyState::Enabled | NamedKeyState::Destroyed => {}
        NamedKeyState::Disabled => warnings.push(format!(
            "named key {name} is disabled, so its objects are unreadable until `holdfast admin keys named enable {name}`"
        )),
        NamedKeyState::Scheduled => warnings.push(format!(
            "named key {name} awaits destruction at {}, so its objects are unreadable and will be lost; to keep \
             them, run `holdfast admin keys named cancel {name}` and enable the key",
            moment(key.destruction.map_or(0, |time| time.0))
        )),
    }
    match authorize(tables, &name, Some(bucket.record.owner.as_str()), bucket.id) {
        Err(NamedKeyError::Fault(fault)) => return Err(fault),
        Err(NamedKeyError::NotGranted(_)) => warnings.push(format!(
            "named key {name} is granted neither to the bucket nor to its owner, so only users with their own grant \
             can read its objects; afterwards, run `holdfast admin keys named grant {name} --bucket {}`",
            bucket.record.name
        )),
        _ => {}
    }
    Ok(warnings)
}
