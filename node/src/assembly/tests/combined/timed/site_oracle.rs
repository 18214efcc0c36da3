//! What a site must serve after a switch, beyond the current objects in the [oracle](super::oracle).

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::super::model::digest;
use super::super::node::Response;
use super::super::sim;
use super::super::world::World;
use super::access::User;
use super::oracle::Content;
use super::requests::{PATIENCE, fail, retry};
use super::site_requests::Site;
use super::worlds::{BULK, SCRATCH};

/// Other actions expect deletes in these buckets to free space, which a protected window would prevent.
pub(super) const EXCLUDED: [&str; 2] = [BULK, SCRATCH];

/// A failed check and its detail.
type Defect = (&'static str, String);

#[derive(Default)]
pub(super) struct SiteOracle {
    /// The buckets that clients write at both sites.
    pub(super) buckets: Vec<String>,
    /// By request target with a version id; `None` after a removal.
    pub(super) versions: BTreeMap<String, Content>,
    /// The target whose tags a running rehearsal will check. Clients leave it alone, because an overwrite drops them.
    pub(super) tagged: Option<String>,
    /// The users whose keys must work.
    pub(super) users: Vec<User>,
    pub(super) removed: Vec<Removed>,
    /// The folder of the second site's backend, once it is a simulated disk.
    pub(super) standby_disk: Option<PathBuf>,
}

/// An object in the protected history of the site that received its removal.
#[derive(Clone, Debug)]
pub(super) struct Removed {
    pub(super) site: Site,
    /// A request target with a time alias.
    pub(super) target: String,
    pub(super) digest: String,
    pub(super) until: u64,
}

impl SiteOracle {
    /// Whether both sites must serve this body under a version id of the target.
    pub(super) fn has_version(&self, target: &str, body: &[u8]) -> bool {
        let prefix = format!("{target}?");
        let expected = Some(digest(body));
        self.versions
            .iter()
            .any(|(version, content)| version.starts_with(&prefix) && *content == expected)
    }

    pub(super) fn record_put(&mut self, target: &str, body: &[u8], response: &Response) {
        if let Some(id) = response.header("x-amz-version-id").filter(|id| *id != "null") {
            let version = format!("{target}?versionId={id}");
            let earlier = self.versions.insert(version, Some(digest(body)));
            assert!(
                earlier.is_none(),
                "promise 1: {target} has got the version id {id} twice"
            );
        }
    }
}

fn is_covered(world: &World, target: &str) -> bool {
    let bucket = target.split('/').nth(1).unwrap();
    if world.timed.shape.has_site_pair {
        // Snapshots and history are local.
        !EXCLUDED.contains(&bucket) && !bucket.ends_with("-s3alias")
    } else {
        world.timed.mirrored.as_deref() == Some(bucket)
    }
}

fn content(world: &mut World, site: Site, target: &str) -> Result<Content, Defect> {
    let response = site.get(world, target);
    match response.status {
        200 => Ok(Some(digest(&response.body))),
        404 => Ok(None),
        status => Err(("a site refuses a read", format!("{target}: {status}"))),
    }
}

fn compare_object(world: &mut World, site: Site, target: &str) -> Result<(), Defect> {
    let found = content(world, site, target)?;
    let expected = &world.timed.oracle.targets[target];
    if expected.allows(&found) {
        return Ok(());
    }
    Err((
        "a site serves the wrong content",
        format!("{target}: {found:?}, but {expected:?}"),
    ))
}

fn compare_versions(world: &mut World, site: Site) -> Result<(), Defect> {
    for (target, expected) in world.timed.sites.versions.clone() {
        let found = content(world, site, &target)?;
        if found != expected {
            let detail = format!("{target}: {found:?}, but {expected:?}");
            return Err(("a version id returns the wrong content", detail));
        }
    }
    // The listings also have the versions whose ids no client has stored.
    for bucket in world.timed.sites.buckets.clone() {
        let mut missing = site.other().list(world, &bucket, "", "Version");
        let listed = site.list(world, &bucket, "", "Version");
        missing.retain(|version| !listed.contains(version));
        if !missing.is_empty() {
            return Err(("a version id is listed at one site only", missing.join(" ")));
        }
    }
    Ok(())
}

fn compare_access(world: &mut World, site: Site) -> Result<(), Defect> {
    let cases = [
        (world.timed.sites.users.clone(), 200, "a valid key is refused"),
        (world.timed.revoked.clone(), 403, "revoked access works"),
    ];
    for (users, expected, check) in cases {
        for user in users {
            let status = site.status_for(world, &user);
            if status != Some(expected) {
                return Err((check, format!("{}: {status:?}", user.name)));
            }
        }
    }
    Ok(())
}

fn compare_site(world: &mut World, site: Site) -> Result<(), Defect> {
    for target in world.timed.oracle.current_targets() {
        if is_covered(world, &target) {
            compare_object(world, site, &target)?;
        }
    }
    compare_versions(world, site)?;
    if world.timed.shape.has_site_pair {
        compare_access(world, site)?;
    }
    Ok(())
}

/// The site must serve all that the pair covers, now.
#[track_caller]
pub(super) fn check_site(world: &mut World, promise: u8, site: Site) {
    if let Err((check, detail)) = compare_site(world, site) {
        fail(world, promise, check, &format!("{site:?}: {detail}"));
    }
}

#[track_caller]
pub(super) fn await_site(world: &mut World, site: Site) {
    if retry(world, PATIENCE, |world| compare_site(world, site).ok()).is_none() {
        check_site(world, 5, site);
    }
}

/// Waits until the last acknowledged write of a target has arrived.
#[track_caller]
pub(super) fn await_object(world: &mut World, site: Site, target: &str) {
    let expected = Ok(world.timed.oracle.targets[target].acknowledged.clone());
    let has_arrived = |world: &mut World| (content(world, site, target) == expected).then_some(());
    if retry(world, PATIENCE, has_arrived).is_none() {
        let detail = format!("{site:?}: {target} is not {expected:?}");
        fail(world, 5, "a change does not reach the standby", &detail);
    }
}

/// The protection outlasts a promotion.
pub(super) fn check_history(world: &mut World) {
    world
        .timed
        .sites
        .removed
        .retain(|removed| sim::now() < removed.until);
    for removed in world.timed.sites.removed.clone() {
        let found = content(world, removed.site, &removed.target);
        if found != Ok(Some(removed.digest.clone())) {
            let detail = format!("{found:?}, but {removed:?}");
            fail(world, 1, "removed data is not in the standby's history", &detail);
        }
        sim::reach("standby's history read");
    }
}
