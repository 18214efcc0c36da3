//! A request is authorized with the settings in its own view, even if the node still has older ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use api_s3::port::{Error, ObjectGateway};
use futures_util::future::join_all;
use node_cluster::settings::agreement::Agreement;
use node_cluster::settings::validator::SettingsValidator;
use node_config::{ClusterSettings, Loader};
use node_crypto::ClusterSecret;
use node_identity::grants::Grants;
use node_storage::objects::{Access, Granted, ReadGranted};
use node_storage::testing::{World, bytes};
use raft::View;

/// Changes of the settings in one test.
const ROUNDS: usize = 50;
/// Requests that come at once.
const CROWD: usize = 32;

fn settings_of(user: &str) -> ClusterSettings {
    let yaml = format!(
        "backends: [{{name: disk, path: /srv/holdfast}}]\n\
         users: [{{access_key: {user}, secret_key: secret-of-the-user, allowed_buckets: ['*']}}]\n"
    );
    Loader::new().text("test", &yaml).load().unwrap().config.cluster
}

/// How the first node of a world agrees with the others under this secret.
fn agreement(world: &World, secret: u64) -> Agreement {
    Agreement {
        metadata: world.metadata.clone(),
        node: world.handle().identity().node,
        secret: Arc::new(ClusterSecret::new(bytes(secret, 32).as_ref().try_into().unwrap()).unwrap()),
        cache: Default::default(),
        rules: SettingsValidator::default(),
    }
}

/// Counts how often the settings are read.
#[derive(Debug)]
struct Counted {
    agreement: Agreement,
    times: AtomicUsize,
}

impl ReadGranted for Counted {
    fn read(&self, tables: &View) -> Result<Granted, Box<dyn std::error::Error + Send + Sync>> {
        self.times.fetch_add(1, Ordering::SeqCst);
        self.agreement.read(tables)
    }
}

/// A world that grants what its settings say. They are another node's to change: nobody takes them over here but the
/// requests.
async fn world() -> (World, Arc<Counted>) {
    let mut world = World::new().await;
    let counted = Arc::new(Counted {
        agreement: agreement(&world, 1),
        times: AtomicUsize::new(0),
    });
    let nobody = Granted {
        revision: 0,
        policy: Arc::new(Grants::of(&settings_of("nobody"))),
    };
    let access = Access::new(Arc::<Counted>::clone(&counted), nobody);
    Arc::get_mut(&mut world.gateway.parts).unwrap().access = Arc::new(access);
    (world, counted)
}

/// Whether a request with this key is let in.
async fn is_known(world: &World, access_key: &str) -> Result<bool, Error> {
    let barrier = world.metadata.barrier();
    let (_, credential) = world.gateway.identify(barrier, access_key).await?;
    Ok(credential.is_some())
}

#[tokio::test]
async fn access_key_changes_apply_to_the_next_request() {
    let (world, counted) = world().await;
    for round in 0..ROUNDS {
        let (added, removed) = if round % 2 == 0 {
            ("ann", "bob")
        } else {
            ("bob", "ann")
        };
        counted.agreement.reach(&settings_of(added)).await.unwrap();
        assert_eq!(is_known(&world, removed).await, Ok(false), "round {round}");
        assert_eq!(is_known(&world, added).await, Ok(true), "round {round}");
    }
    assert_eq!(
        counted.times.load(Ordering::SeqCst),
        ROUNDS,
        "once for each change"
    );
    world.finish().await;
}

#[tokio::test]
async fn requests_that_come_at_once_read_new_settings_once() {
    let (world, counted) = world().await;
    counted.agreement.reach(&settings_of("ann")).await.unwrap();
    let all = join_all((0..CROWD).map(|_| is_known(&world, "ann"))).await;
    assert!(all.iter().all(|known| *known == Ok(true)), "{all:?}");
    assert_eq!(counted.times.load(Ordering::SeqCst), 1);
    world.finish().await;
}

#[tokio::test]
async fn nobody_is_let_in_by_old_settings_while_the_new_ones_cannot_be_read() {
    let (world, counted) = world().await;
    counted.agreement.reach(&settings_of("ann")).await.unwrap();
    assert_eq!(is_known(&world, "ann").await, Ok(true));
    // What another release writes is as unreadable as what another secret has sealed.
    let other = agreement(&world, 2);
    other.reach(&settings_of("bob")).await.unwrap();
    for user in ["ann", "bob", "ann"] {
        let refused = is_known(&world, user).await;
        assert!(matches!(refused, Err(Error::Unavailable { .. })), "{refused:?}");
    }
    assert_eq!(
        counted.times.load(Ordering::SeqCst),
        2,
        "they are not read for every request"
    );
    counted.agreement.reach(&settings_of("ann")).await.unwrap();
    assert_eq!(is_known(&world, "ann").await, Ok(true));
    world.finish().await;
}
