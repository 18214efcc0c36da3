//! Messages about the finished replicas that no metadata refers to. They go to standard error and ask nothing, so that
//! scripts keep working.

use api_admin::AdminConnection;
use api_admin::proto::safety_client::SafetyClient;
use api_admin::proto::{KeptReplicaCount, SweepScope};

use crate::table::{bytes, counted};

/// The sweep that a command is about to start.
#[derive(Clone, Copy)]
pub(crate) enum Sweep<'a> {
    Requested,
    /// The last one of this backend.
    OfBackend(&'a str),
    /// The last ones of this node's disks.
    OfNode(&'a str),
    /// The end of this incarnation's quarantine.
    OfIncarnation(u32),
}

/// Prints how much the sweep will delete.
pub(crate) async fn announce(node: &AdminConnection, sweep: Sweep<'_>) {
    let mut scope = SweepScope::default();
    match sweep {
        Sweep::Requested => {}
        Sweep::OfBackend(name) => scope.backend = Some(name.to_owned()),
        Sweep::OfNode(name) => scope.node = Some(name.to_owned()),
        Sweep::OfIncarnation(incarnation) => scope.incarnation = Some(incarnation),
    }
    // The other commands may still be refused or declined.
    let verb = match sweep {
        Sweep::Requested => "permanently deletes",
        _ => "would permanently delete",
    };
    let counts = count(node, scope).await;
    for line in counts.iter().filter_map(|kept| announcement(kept, verb)) {
        eprintln!("holdfast: {line}");
    }
}

/// `encrypt-existing` rewrites only what the metadata refers to.
pub(crate) async fn warn_of_plaintext(node: &AdminConnection) {
    let scope = SweepScope {
        skip_listing: true,
        ..SweepScope::default()
    };
    for kept in count(node, scope).await.iter().filter(|kept| kept.replicas > 0) {
        eprintln!(
            "holdfast: warning: backend {} keeps {} that no metadata refers to. They are not rewritten, and may be \
             unencrypted; `holdfast admin jobs run sweep` deletes them",
            kept.backend,
            amount(kept)
        );
    }
}

/// Empty if the node cannot count, as one of release 0.7.0 cannot. The command then goes on.
async fn count(node: &AdminConnection, scope: SweepScope) -> Vec<KeptReplicaCount> {
    match SafetyClient::new(node.channel()).count_kept(scope).await {
        Ok(counts) => counts.into_inner().backends,
        // A node checks the role first, and requires `admin` for a call that it does not know.
        Err(status)
            if matches!(
                status.code(),
                tonic::Code::Unimplemented | tonic::Code::PermissionDenied
            ) =>
        {
            Vec::new()
        }
        Err(status) => {
            eprintln!(
                "holdfast: warning: cannot count the replicas that no metadata refers to: {}",
                status.message()
            );
            Vec::new()
        }
    }
}

fn announcement(kept: &KeptReplicaCount, verb: &str) -> Option<String> {
    let backend = &kept.backend;
    let mut line = match (kept.replicas, kept.partial) {
        (0, false) => return None,
        (0, true) => format!(
            "the sweep {verb} any replicas that no metadata refers to from backend {backend}; none are known, but it \
             could not be listed in full"
        ),
        (_, partial) => format!(
            "the sweep {verb} {}{} that no metadata refers to from backend {backend}",
            if partial { "at least " } else { "" },
            amount(kept)
        ),
    };
    if kept.waits {
        line.push_str(
            ". It starts once the wait after the cold start is over; `holdfast admin jobs held --resume deletions` ends \
             that wait",
        );
    }
    Some(line)
}

fn amount(kept: &KeptReplicaCount) -> String {
    format!("{} ({})", counted(kept.replicas, "replica"), bytes(kept.bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_count_is_never_shown_as_exact() {
        let line = |replicas, partial| {
            let kept = KeptReplicaCount {
                replicas,
                partial,
                ..KeptReplicaCount::default()
            };
            announcement(&kept, "deletes")
        };
        assert_eq!(line(0, false), None);
        assert!(line(0, true).unwrap().contains("could not be listed in full"));
        assert!(line(2, false).unwrap().contains("deletes 2 replicas"));
        assert!(line(2, true).unwrap().contains("deletes at least 2 replicas"));
    }

    #[test]
    fn a_sweep_that_waits_says_how_to_end_the_wait() {
        let mut kept = KeptReplicaCount {
            replicas: 2,
            ..KeptReplicaCount::default()
        };
        for waits in [false, true] {
            kept.waits = waits;
            let line = announcement(&kept, "deletes").unwrap();
            assert_eq!(line.contains("--resume deletions"), waits, "{line}");
        }
    }
}
