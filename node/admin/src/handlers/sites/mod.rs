//! The `Sites` service of `api/proto/sites.proto`.

mod catalog;
mod channel;
mod completeness;
mod control;
mod demotion;
mod follow;
mod frontier;
mod local_settings;
mod pairing;
mod removal_order;
mod removals;
mod status;
mod switching;
mod terms;
mod windows;

use api_admin::authenticated_caller;
use api_admin::proto::sites_server::Sites;
use api_admin::proto::{SiteInvitation, SiteOptions, SitePairing, SiteStatus};
use futures_util::FutureExt;
use node_common::audit;
use raft_types::pair::PairRecord;
use tonic::{Request, Response, Status};

use self::channel::Channel;
pub(crate) use self::completeness::record_purge;
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;

type Reply<T = SiteStatus> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Sites for Administrator {
    async fn invite_site(&self, request: Request<SitePairing>) -> Reply<SiteInvitation> {
        let admin = authenticated_caller(&request)?;
        let invitation = pairing::invite(self.service()?, request.get_ref())
            .boxed()
            .await?;
        audit!(WARN, "admin.site", %admin, "admin invited a site");
        Ok(Response::new(invitation))
    }

    async fn pair_site(&self, request: Request<SitePairing>) -> Reply {
        let admin = authenticated_caller(&request)?;
        let paired = pairing::pair(self.service()?, &admin, request.get_ref()).boxed();
        Ok(Response::new(paired.await?))
    }

    async fn get_site(&self, _: Request<SiteOptions>) -> Reply {
        Ok(Response::new(status::checked(self.service()?).boxed().await?))
    }

    async fn demote_site(&self, request: Request<SiteOptions>) -> Reply {
        let admin = authenticated_caller(&request)?;
        let step = switching::demote(self.service()?, &admin, request.get_ref()).boxed();
        Ok(Response::new(step.await?))
    }

    async fn promote_site(&self, request: Request<SiteOptions>) -> Reply {
        let admin = authenticated_caller(&request)?;
        let step = if request.get_ref().force {
            switching::fail_over(self.service()?, &admin).boxed()
        } else {
            switching::promote(self.service()?, &admin, request.get_ref().is_comparing).boxed()
        };
        Ok(Response::new(step.await?))
    }

    async fn resolve_site(&self, request: Request<SiteOptions>) -> Reply {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let keeps_primary = is_first(request.get_ref().catalog.as_deref(), ["primary", "standby"])?;
        let keeps_versions = is_first(request.get_ref().versions.as_deref(), ["keep", "discard"])?;
        let (mut pair, channel) = control::connect(service).await?;
        let previewed = is_first(
            request.get_ref().preview_catalog.as_deref(),
            ["primary", "standby"],
        )?;
        let previews_discard = request.get_ref().preview_discard;
        if previewed.is_some() || previews_discard {
            let mut status = status::stored(service).await?;
            status.warnings = match previewed {
                Some(keeps) => catalog::preview(service, &pair, &channel, keeps).boxed().await?,
                None => Vec::new(),
            };
            if previews_discard {
                let losses = removals::preview_discard(service, &pair).boxed().await?;
                status.warnings.extend(losses);
            }
            return Ok(Response::new(status));
        }
        audit!(WARN, "admin.site", %admin, keeps_primary, keeps_versions, "admin is resolving differences");
        resolve(service, &mut pair, &channel, keeps_primary, keeps_versions)
            .boxed()
            .await?;
        Ok(Response::new(status::stored(service).await?))
    }

    async fn unpair_site(&self, request: Request<SiteOptions>) -> Reply {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        if let Some(mut pair) = control::read(service).await? {
            audit!(WARN, "admin.site", %admin, "admin is ending the site pair");
            // This ends the exchanges, which would cover the released buckets again.
            pair.keys.clear();
            control::store(service, &mut pair).await?;
            removals::release(service).boxed().await?;
            control::replace(service, pair.revision, None).await?;
        }
        catalog::forget(service).boxed().await?;
        Ok(Response::new(status::stored(service).await?))
    }
}

/// Settles all that it can, and then names everything that remains.
async fn resolve(
    service: &AdminService,
    pair: &mut PairRecord,
    channel: &Channel,
    keeps_primary: Option<bool>,
    keeps_versions: Option<bool>,
) -> Result<(), Error> {
    // A new standby takes the primary's period at its first greeting, which would reject the commands under way.
    control::greet(service, pair, channel).boxed().await?;
    let pair = &*pair;
    let mut unsettled = None;
    if let Some(keeps) = keeps_primary {
        catalog::check_gives_way(pair, keeps)?;
        unsettled = catalog::resolve(service, pair, channel, keeps)
            .boxed()
            .await
            .err();
    }
    let mut errors = Vec::new();
    if let Some(keeps) = keeps_versions {
        errors.extend(catalog::until_rejoined(service).boxed().await.err());
        errors.extend(
            removals::resolve(service, pair, channel, keeps)
                .boxed()
                .await
                .err(),
        );
        // A bucket's deletion may have waited for those versions.
        if unsettled.is_some()
            && let Some(keeps) = keeps_primary
        {
            unsettled = catalog::resolve(service, pair, channel, keeps)
                .boxed()
                .await
                .err();
        }
    }
    errors.extend(unsettled);
    let join = |first: Error, next: Error| Error::Refused(format!("{first}. {next}"));
    errors.into_iter().reduce(join).map_or(Ok(()), Err)
}

fn is_first(choice: Option<&str>, [first, second]: [&str; 2]) -> Result<Option<bool>, Error> {
    if choice.is_some_and(|choice| choice != first && choice != second) {
        return Err(Error::Invalid(format!("choose {first} or {second}")));
    }
    Ok(choice.map(|choice| choice == first))
}
