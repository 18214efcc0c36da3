//! The custom host names of websites.

use raft_types::website::{AssignHost, WebsiteHostKey, WebsiteHostRecord};
use raft_types::{Feature, Outcome, Rejection};

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;

pub(super) fn assign_host<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: AssignHost,
) -> Result<Outcome, Stop> {
    context.require(Feature::Websites)?;
    let key = WebsiteHostKey { host: command.host };
    let Some(bucket) = command.bucket else {
        context.delete(&key);
        return Ok(Outcome::Done);
    };
    super::bucket::open(context, bucket)?;
    if context.get(&key)?.is_some_and(|held| held.bucket != bucket) {
        return Err(Rejection::Changed.into());
    }
    context.put(&key, &WebsiteHostRecord { bucket });
    Ok(Outcome::Done)
}
