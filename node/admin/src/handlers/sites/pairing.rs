//! Invitations, and both sides of their acceptance.

use api_admin::AdminCaller;
use api_admin::proto::{SiteInvitation, SitePairing, SiteStatus};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use futures_util::FutureExt;
use node_backend::s3::Endpoint;
use node_common::audit;
use node_crypto::Purpose;
use raft_time::{Clock, SystemClock};
use raft_types::history::MAX_WINDOW;
use raft_types::pair::control::{ControlRequest, Join, SiteToken};
use raft_types::pair::{PairRecord, PairState, SiteAddress};
use raft_types::records::{AccessKeyRecord, UserRecord};
use raft_types::{Feature, Record};

use super::channel::Channel;
use super::control::{self, refused};
use super::{catalog, demotion, status};
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

const HOUR_MS: u64 = 60 * 60_000;
const MAX_AUTHORITIES: usize = 16 << 10;
/// The description of an invitation's key that admits existing standby buckets.
const CONVERT: &str = "convert";

pub(super) async fn invite(service: &AdminService, request: &SitePairing) -> Result<SiteInvitation, Error> {
    let mut before = control::read(service).await?;
    let (mut pair, token) = prepare(service, before.clone(), request).await?;
    let expires = SystemClock.now().plus_millis(HOUR_MS);
    pair.keys.retain(|key| key.expires.is_none());
    pair.keys.push(AccessKeyRecord {
        expires: Some(expires),
        description: if request.convert { CONVERT } else { "" }.to_owned(),
        ..sealed(service, &token)?
    });
    control::store_link(service, before.as_mut(), &mut pair).await?;
    let invitation = SiteInvitation {
        token: BASE64_URL_SAFE_NO_PAD.encode(token.encode()),
        expires_ms: expires.0,
    };
    Ok(invitation)
}

pub(super) async fn pair(
    service: &AdminService,
    admin: &AdminCaller,
    request: &SitePairing,
) -> Result<SiteStatus, Error> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(request.token.trim()).ok();
    let token = bytes.and_then(|bytes| SiteToken::decode(bytes.into()).ok());
    let token = token.ok_or_else(|| refused("the token is malformed; copy all that `site invite` prints"))?;
    let mut before = control::read(service).await?;
    let (mut pair, caller) = prepare(service, before.clone(), request).await?;
    check_peer(service, &pair, &token.address)?;
    let invitation = sealed(service, &token)?;
    let channel = Channel::open(service, &token.address, &invitation)
        .boxed()
        .await?;
    let mut join = Box::new(Join {
        caller,
        offer: catalog::offer(service, &invitation).boxed().await?,
        excluded: request.excluded.clone(),
        dry_run: true,
    });
    let other = match control::call(&channel, ControlRequest::Join(join.clone())).await {
        Err(Error::Unavailable(why)) => Err(refused(format!("{why}; a token works once, within an hour"))),
        other => other,
    }?;
    if pair.peer.is_none() {
        if other.state.sends() {
            return Err(refused(
                "the other site is the primary; invite here, and pair there",
            ));
        }
        control::check_encryption(service, &other)?;
        pair.state = PairState::Primary;
        pair.period = other.period + 1;
    }
    pair.peer = Some(token.address);
    pair.keys = vec![sealed(service, &join.caller)?];
    pair.excluded.clone_from(&request.excluded);
    let mut preview = status::describe(service, &pair)?;
    preview.problems.clear();
    let warning = |user| format!("a user of the other site gains access: {user}");
    preview.warnings.extend(other.notes.into_iter().map(warning));
    if request.dry_run {
        return Ok(preview);
    }
    audit!(WARN, "admin.site", %admin, endpoint = %node_common::url_origin(&preview.other_endpoint), "admin is pairing this site");
    control::store_link(service, before.as_mut(), &mut pair).await?;
    // A site without a pair has no period, and its clients could write.
    if other.period == 0 {
        demotion::forget_comparisons(service).boxed().await?;
    }
    join.dry_run = false;
    if let Err(error) = control::call(&channel, ControlRequest::Join(join)).await {
        // Only the response may have been lost.
        let (_, link) = control::connect(service).await?;
        if control::call(&link, ControlRequest::Hello).await.is_err() {
            if matches!(error, Error::Refused(_)) {
                control::replace(service, pair.revision, before).await?;
            }
            return Err(refused(format!(
                "{error}; pairing has not finished, so repeat it"
            )));
        }
    }
    Ok(preview)
}

/// Returns the local users who gain access. Replacing the keys uses up the invitation.
pub(super) async fn accept(
    service: &AdminService,
    mut pair: PairRecord,
    invitation: &AccessKeyRecord,
    join: Join,
) -> Result<Vec<String>, Error> {
    check_peer(service, &pair, &join.caller.address)?;
    let mut users = Vec::new();
    let converts = invitation.description == CONVERT;
    if pair.peer.is_none() {
        users = catalog::check_offer(service, invitation, join.offer.clone(), converts)
            .boxed()
            .await?;
    }
    if !join.dry_run {
        let key = sealed(service, &join.caller)?;
        let channel = Channel::open(service, &join.caller.address, &key).boxed().await;
        check_return_link(&channel.map_err(refused)?).await?;
        audit!(WARN, "admin.site", endpoint = %node_common::url_origin(&join.caller.address.endpoint), "a site used its invitation");
        if converts && pair.peer.is_none() {
            catalog::rejoin(service, &pair, join.offer).boxed().await?;
        }
        let mut before = pair.clone();
        pair.peer = Some(join.caller.address);
        pair.keys = vec![key];
        pair.excluded = join.excluded;
        control::store_link(service, Some(&mut before), &mut pair).await?;
    }
    Ok(users)
}

/// The error is worded for the other site's admin.
pub(super) async fn check_return_link(channel: &Channel) -> Result<(), Error> {
    let hello = control::call(channel, ControlRequest::Hello).await;
    hello.map(drop).map_err(|why| {
        refused(format!(
            "the return link fails; check this site's endpoint and CA: {why}"
        ))
    })
}

/// The cluster's CA file, or nothing if the S3 listener has another certificate.
pub(super) async fn own_authorities(service: &AdminService) -> String {
    let tls = service.config.lock().node.server.tls.clone();
    let cluster = service.config.lock().node.cluster.clone();
    let read = raft_time::spawn_blocking(move || {
        let served = tls?.cert_file;
        let cluster = cluster.filter(|cluster| cluster.tls.cert_file == served)?;
        node_config::read_text(&cluster.tls.ca_file, MAX_AUTHORITIES as u64).ok()
    });
    read.await.ok().flatten().unwrap_or_default()
}

/// The stored or a new row, and this site's address with a new key.
async fn prepare(
    service: &AdminService,
    stored: Option<PairRecord>,
    request: &SitePairing,
) -> Result<(PairRecord, SiteToken), Error> {
    require(&service.metadata.local(), Feature::SitePairs)?;
    service.check_unfenced()?;
    if stored.is_none() {
        // After an interrupted `unpair`, its rows would read as deletions.
        catalog::forget(service).boxed().await?;
    }
    let mut pair = stored.unwrap_or(PairRecord {
        revision: 0,
        state: PairState::Standby,
        period: 0,
        peer: None,
        keys: Vec::new(),
        excluded: Vec::new(),
        drain_until: None,
        history_millis: 7 * 24 * HOUR_MS,
    });
    pair.history_millis = request.history_ms.unwrap_or(pair.history_millis);
    if !(1000..=MAX_WINDOW).contains(&pair.history_millis) {
        let longest = node_common::human::span(MAX_WINDOW);
        return Err(refused(format!("--history must be from 1s to {longest}")));
    }
    let own = own_authorities(service).await;
    let region = service.current_settings()?.region.clone();
    let address = SiteAddress {
        cluster: service.identity.cluster,
        endpoint: request.endpoint.clone(),
        region: region.unwrap_or_else(|| "us-east-1".to_owned()),
        authorities: request.authorities.clone().unwrap_or(own),
    };
    check_address(&address)?;
    let key = service.add_key(&mut UserRecord::default(), AccessKeyRecord::default())?;
    let token = SiteToken {
        address,
        key_id: key.access_key_id,
        secret: key.secret_access_key,
    };
    Ok((pair, token))
}

fn check_address(address: &SiteAddress) -> Result<(), Error> {
    let endpoint = address.endpoint.parse::<Endpoint>();
    if !endpoint.is_ok_and(|endpoint| !endpoint.is_plain() || endpoint.is_loopback()) {
        return Err(refused("--endpoint must be an https:// URL of the S3 API"));
    }
    if address.authorities.len() > MAX_AUTHORITIES || address.authorities.contains("PRIVATE KEY") {
        return Err(refused("--ca-file must hold only certificates, at most 16 KiB"));
    }
    Ok(())
}

fn check_peer(service: &AdminService, pair: &PairRecord, peer: &SiteAddress) -> Result<(), Error> {
    if peer.cluster == service.identity.cluster {
        return Err(refused("the token is from this cluster; use it at the other"));
    }
    if pair
        .peer
        .as_ref()
        .is_some_and(|known| known.cluster != peer.cluster)
    {
        return Err(refused("a site is paired with a third cluster; unpair it first"));
    }
    check_address(peer)
}

fn sealed(service: &AdminService, token: &SiteToken) -> Result<AccessKeyRecord, Error> {
    let cluster_secret = &service.agreement.secret;
    let secret = cluster_secret.seal(
        Purpose::UserSecrets,
        token.key_id.as_bytes(),
        token.secret.as_bytes(),
    );
    Ok(AccessKeyRecord {
        id: token.key_id.clone(),
        secret: secret.map_err(refused)?.into(),
        created: SystemClock.now(),
        ..AccessKeyRecord::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_text_marks_a_converting_invitation() {
        assert_eq!(CONVERT, "convert");
    }
}
