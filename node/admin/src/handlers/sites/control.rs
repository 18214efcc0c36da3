//! Reads and replaces this site's row, and adapts it to the other site's role.

use futures_util::FutureExt;
use node_config::EncryptionMode;
use node_config::tls::shut_out::{is_replaced, roots};
use raft_types::Record;
use raft_types::pair::control::{ControlRequest, Greeting};
use raft_types::pair::peer::SiteRequest;
use raft_types::pair::{PairChange, PairRecord, PairState, SetPair};
use tokio::time::{Duration, timeout};

use super::channel::Channel;
use crate::base::error::Error;
use crate::base::service::AdminService;

pub(super) const HELLO_LIMIT: Duration = Duration::from_secs(5);

pub(super) fn refused(why: impl ToString) -> Error {
    Error::Refused(why.to_string())
}

/// Reads after a barrier.
pub(super) async fn read(service: &AdminService) -> Result<Option<PairRecord>, Error> {
    service
        .query(|view| Ok(raft_machine::pair::get(view)?))
        .boxed()
        .await
}

pub(super) async fn replace(
    service: &AdminService,
    revision: u64,
    pair: Option<PairRecord>,
) -> Result<(), Error> {
    let pair = pair.map(Box::new);
    let command = PairChange::Set(SetPair { revision, pair }).command();
    match service.change_bucket(command).boxed().await {
        Err(Error::Changed(_)) => Err(Error::Changed("the site pair has changed; try again".to_owned())),
        other => other.map(drop),
    }
}

/// Fails if the row has changed since `pair` was read. Otherwise updates its revision.
pub(super) async fn store(service: &AdminService, pair: &mut PairRecord) -> Result<(), Error> {
    if pair.state != PairState::Draining {
        pair.drain_until = None;
    }
    replace(service, pair.revision, Some(pair.clone())).await?;
    // If another change has followed, the outdated revision makes the next store fail.
    if let Some(stored) = read(service).await? {
        let expected = PairRecord {
            revision: stored.revision,
            ..pair.clone()
        };
        if stored == expected {
            *pair = stored;
        }
    }
    Ok(())
}

/// Stores a step of pairing, which turned the row `before` into `pair`.
///
/// The leader of a paired site follows the other site's role at any time. Pairing such a site again neither changes
/// its role nor depends on it, so a newer role is kept, in `before` too. Any other change since `before` fails.
pub(super) async fn store_link(
    service: &AdminService,
    before: Option<&mut PairRecord>,
    pair: &mut PairRecord,
) -> Result<(), Error> {
    let Some(before) = before.filter(|before| before.peer.is_some()) else {
        return store(service, pair).boxed().await;
    };
    loop {
        let why = match store(service, pair).boxed().await {
            Err(Error::Changed(why)) => why,
            result => return result,
        };
        let has_only_new_role = |stored: &PairRecord| {
            stored.revision != before.revision && with_role_of(before, stored) == *stored
        };
        let stored = read(service).await?.filter(has_only_new_role);
        *before = stored.ok_or(Error::Changed(why))?;
        *pair = with_role_of(pair, before);
    }
}

fn with_role_of(pair: &PairRecord, stored: &PairRecord) -> PairRecord {
    PairRecord {
        revision: stored.revision,
        state: stored.state,
        period: stored.period,
        drain_until: stored.drain_until,
        ..pair.clone()
    }
}

/// Sends no request.
pub(super) async fn connect(service: &AdminService) -> Result<(PairRecord, Channel), Error> {
    let unpaired = || refused("this site is not paired; see `holdfast admin cluster site pair --help`");
    let pair = read(service).await?.ok_or_else(unpaired)?;
    let (peer, key) = pair.peer.as_ref().zip(pair.link_key()).ok_or_else(unpaired)?;
    let channel = Channel::open(service, peer, key).boxed().await?;
    Ok((pair, channel))
}

pub(super) async fn call(channel: &Channel, request: ControlRequest) -> Result<Greeting, Error> {
    // The other requests include a Hello in the opposite direction.
    let limit = HELLO_LIMIT * if request == ControlRequest::Hello { 1 } else { 4 };
    let response = channel
        .call::<Greeting>(SiteRequest::Control(request.encode()))
        .boxed();
    let late = |_| Error::Unavailable(format!("the other site did not respond within {limit:?}"));
    timeout(limit, response).await.map_err(late)?
}

pub(super) fn encrypts(service: &AdminService) -> Result<bool, Error> {
    Ok(service.current_settings()?.encryption.mode == EncryptionMode::On)
}

/// A site without encryption refuses encrypted versions, at the latest in a fail-back.
pub(super) fn check_encryption(service: &AdminService, other: &Greeting) -> Result<(), Error> {
    if other.encrypts != encrypts(service)? {
        return Err(refused("only one site encrypts; set encryption.enabled at both"));
    }
    Ok(())
}

/// Asks for the other site's role, and stores what follows from it.
pub(super) async fn greet(
    service: &AdminService,
    pair: &mut PairRecord,
    channel: &Channel,
) -> Result<Greeting, Error> {
    let other = call(channel, ControlRequest::Hello).await.map_err(refused)?;
    let mut next = adapted(pair.clone(), &other);
    if next != *pair {
        match store(service, &mut next).await {
            // The leader and an admin's command can notice a promotion at the same time.
            Err(Error::Changed(why)) => {
                let stored = read(service)
                    .await?
                    .filter(|stored| !is_outranked(stored, &other));
                next = stored.ok_or(Error::Changed(why))?;
            }
            result => result?,
        }
        tracing::info!(state = ?next.state, period = next.period, "followed a change at the other site");
        *pair = next;
    }
    Ok(other)
}

/// Only a site that sends can fence one that sends. Its mere period may be from a promotion that was taken back.
fn is_outranked(pair: &PairRecord, other: &Greeting) -> bool {
    other.period > pair.period && (other.state.sends() || !pair.state.sends())
}

fn adapted(mut pair: PairRecord, other: &Greeting) -> PairRecord {
    if is_outranked(&pair, other) {
        pair.period = other.period;
        pair.state = if pair.state.receives() {
            PairState::Standby
        } else {
            PairState::Fenced
        };
    }
    // The CA of a proxy is unknown to the other cluster, and stays.
    let offered = other.authorities.as_str();
    let is_known = |root| is_replaced(offered, root) || roots(offered).any(|one| one == root);
    if let Some(peer) = &mut pair.peer
        && !peer.authorities.is_empty()
        && !offered.is_empty()
        && roots(&peer.authorities).all(is_known)
        && !roots(&peer.authorities).eq(roots(offered))
    {
        peer.authorities.clone_from(&other.authorities);
    }
    pair
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_period_changes_the_role() {
        for (before, after) in [
            (PairState::Primary, PairState::Fenced),
            (PairState::Draining, PairState::Fenced),
            (PairState::Fenced, PairState::Fenced),
            (PairState::HandedOver, PairState::Standby),
            (PairState::Standby, PairState::Standby),
        ] {
            for (period, expected) in [(1, (before, 2)), (2, (before, 2)), (3, (after, 3))] {
                let pair = PairRecord {
                    revision: 1,
                    state: before,
                    period: 2,
                    peer: None,
                    keys: Vec::new(),
                    excluded: Vec::new(),
                    drain_until: None,
                    history_millis: 0,
                };
                let other = Greeting {
                    state: PairState::Primary,
                    period,
                    authorities: String::new(),
                    notes: Vec::new(),
                    encrypts: true,
                    event_clock: None,
                };
                let pair = adapted(pair, &other);
                assert_eq!((pair.state, pair.period), expected);
            }
        }
    }
}
