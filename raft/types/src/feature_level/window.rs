//! The upgrade window: a node runs beside the previous release only, in its cluster and at the other site.
//!
//! A peer is judged by the highest feature level that it supports, because any release may run at a lower one. Stored
//! data has no window: whatever a release has stored opens once all nodes run this one.

use super::FeatureLevel;

/// The highest level of each release, oldest first. The last one is this release.
const RELEASES: &[(&str, u32)] = &[
    ("0.2.0", 5),
    ("0.3.0", 6),
    ("0.4.0", 7),
    ("0.5.0", 8),
    ("0.6.0", 9),
    ("0.7.0", 10),
    ("0.8.0", 11),
];

const PREVIOUS: (&str, u32) = RELEASES[RELEASES.len() - 2];

/// A peer runs a release from before the previous one.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error(
    "{peer} runs a release older than {previous}, and release {own} runs only beside {previous}: install {previous} \
     there first",
    previous = PREVIOUS.0,
    own = env!("CARGO_PKG_VERSION")
)]
pub struct ReleaseTooOld {
    peer: String,
}

/// Checks the release of `peer`, which supports the levels up to `newest`.
///
/// # Errors
/// The release is too old. The message names the one to install.
pub fn check_peer(peer: &str, newest: FeatureLevel) -> Result<(), ReleaseTooOld> {
    if excludes_old_releases(newest) {
        return Ok(());
    }
    Err(ReleaseTooOld {
        peer: peer.to_owned(),
    })
}

/// Whether a cluster at `level` can have no member that is too old, because such a release cannot run at that level.
#[must_use]
pub fn excludes_old_releases(level: FeatureLevel) -> bool {
    level.0 >= PREVIOUS.1
}

/// Checks the other site by the `User-Agent` of its request, because no message between sites states a release.
///
/// # Errors
/// The header names a release that is too old. Any other value passes, because a proxy may have replaced it.
pub fn check_site(user_agent: &[u8]) -> Result<(), ReleaseTooOld> {
    let version = user_agent.strip_prefix(b"holdfast/");
    let release = RELEASES.iter().find(|(name, _)| Some(name.as_bytes()) == version);
    release.map_or(Ok(()), |&(_, newest)| {
        check_peer("the calling site", FeatureLevel(newest))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_release_is_this_one() {
        let own = (env!("CARGO_PKG_VERSION"), FeatureLevel::NEWEST.0);
        assert_eq!(RELEASES.last(), Some(&own));
    }

    #[test]
    fn an_older_peer_is_told_which_release_to_install() {
        for newest in [0, 5, 9] {
            assert_eq!(
                check_peer("n3", FeatureLevel(newest)).unwrap_err().to_string(),
                "n3 runs a release older than 0.7.0, and release 0.8.0 runs only beside 0.7.0: install 0.7.0 there first"
            );
        }
        for newest in [10, 11, 12] {
            assert_eq!(check_peer("n3", FeatureLevel(newest)), Ok(()));
        }
    }

    #[test]
    fn a_site_is_refused_only_for_a_known_old_release() {
        for agent in ["holdfast/0.4.0", "holdfast/0.6.0"] {
            let refusal = check_site(agent.as_bytes()).unwrap_err();
            assert!(refusal.to_string().contains("install 0.7.0"), "{refusal}");
        }
        for agent in [
            "holdfast/0.7.0",
            "holdfast/0.8.0",
            "holdfast/0.10.0",
            "proxy/0.6.0",
            "",
        ] {
            assert_eq!(check_site(agent.as_bytes()), Ok(()), "{agent}");
        }
    }
}
