use api_s3::port::Error;
use node_backend::fault::{Fault, When};
use node_backend::meter::{Meter, Purpose, cost};
use node_backend::{ErrorKind, Operation};
use node_common::{Billing, Budget, BudgetSettings, Price};
use raft_machine::queries;
use raft_types::commands::{RemoveReplica, SetBackendState};
use raft_types::records::{BackendState, Counts, Limit, Resource};
use raft_types::{BackendName, Command, Outcome};

use crate::testing::{Options, World, bytes, hit_limit};

fn name(backend: usize) -> BackendName {
    BackendName::new(format!("memory-{}", backend + 1)).unwrap()
}

fn limit(world: &World, backend: usize, resources: &[Resource], max: u64) {
    let limit = Limit::new(resources.iter().copied(), max);
    let budgets = vec![Budget {
        name: "test".to_owned(),
        limit,
    }];
    world.change_policy(|policy| {
        policy.budgets.insert(
            name(backend),
            BudgetSettings {
                budgets,
                ..BudgetSettings::default()
            },
        );
    });
}

fn client_gets(world: &World, backend: usize) -> u64 {
    world
        .attached
        .usage()
        .account(&name(backend))
        .this_month()
        .unwrap()
        .unwrap()
        .client
        .get
}

#[tokio::test]
async fn a_budget_is_spent_in_few_commits_and_keeps_a_reserve_for_deletes() {
    let world = World::new().await;
    limit(&world, 0, &Resource::REQUESTS, 10_000);
    let account = world.attached.usage().account(&name(0));
    let (before, applied) = (
        account.this_month().unwrap().unwrap().committed.requests(),
        world.metadata.applied_index(),
    );
    let mut spent = before;
    for (operation, purpose, total) in [
        (Operation::Get, Purpose::Client, 9_950),
        (Operation::Delete, Purpose::Essential, 10_000),
    ] {
        while account.charge(cost(operation, 0), purpose).await.is_ok() {
            spent += 1;
        }
        assert_eq!(spent, total);
    }
    assert!(world.metadata.applied_index() - applied < 150);
    world.shutdown().await;
}

#[tokio::test]
async fn crash_forfeits_at_most_twice_the_traffic() {
    const READ: u64 = 1 << 30;
    let world = World::new().await;
    limit(&world, 0, &[Resource::Egress], 1_000 * READ);
    let account = world.attached.usage().account(&name(0));
    let month = account.settings().billing.month_at(account.now_ms());
    for reads in 1..=40 {
        let read = account.charge(cost(Operation::Get, READ), Purpose::Client);
        read.await.unwrap();
        // After a crash, all of this stays charged.
        let logged = queries::backend_usage(&world.metadata.local(), world.backends[0].id, month).unwrap();
        let forfeited = logged.committed.egress / READ - reads;
        assert!(
            forfeited <= 2 * reads,
            "{forfeited} forfeited after {reads} reads"
        );
    }
    world.shutdown().await;
}

#[tokio::test]
async fn ordinary_traffic_leaves_the_share_for_extra_requests() {
    let world = World::new().await;
    limit(&world, 0, &[Resource::Egress], 100 << 30);
    world.attached.usage().flush().await.unwrap();
    let account = world.attached.usage().account(&name(0));
    let downloads = cost(Operation::Get, 6 << 30);
    account.charge(downloads, Purpose::Client).await.unwrap();
    assert!(account.try_spend_extra(cost(Operation::Get, 100 << 20)));
    world.shutdown().await;
}

#[tokio::test]
async fn a_lowered_limit_voids_the_grant_in_hand() {
    let world = World::new().await;
    let account = world.attached.usage().account(&name(0));
    let head = || account.charge(cost(Operation::Head, 0), Purpose::Client);
    limit(&world, 0, &[Resource::Head], 1_000_000);
    head().await.unwrap();
    limit(&world, 0, &[Resource::Head], 1);
    head().await.unwrap_err();
    world.shutdown().await;
}

#[tokio::test]
async fn unreported_usage_follows_a_new_billing_day() {
    let world = World::new().await;
    let account = world.attached.usage().account(&name(0));
    account
        .charge(cost(Operation::Get, 7), Purpose::Client)
        .await
        .unwrap();
    // Until its last day, each calendar month then belongs to the previous billing month.
    let billing = Billing {
        day: 31,
        ..Billing::default()
    };
    world.change_policy(|policy| policy.budgets.entry(name(0)).or_default().billing = billing.clone());
    world.attached.usage().flush().await.unwrap();
    assert_eq!(client_gets(&world, 0), 1);
    world.shutdown().await;
}

#[tokio::test]
async fn writes_overflow_to_the_next_backend_until_none_is_left() {
    let world = World::with(Options {
        backends: 2,
        ..Options::default()
    })
    .await;
    for backend in [0, 1] {
        limit(&world, backend, &[Resource::Ingress], 150_000);
    }
    for key in ["first", "second"] {
        world.put(key, &bytes(1, 100_000)).await.unwrap();
    }
    assert_eq!([0, 1].map(|backend| world.attempts_on(backend).len()), [1, 1]);
    let refused = world.put("third", &bytes(1, 100_000)).await;
    assert!(hit_limit(&refused, "monthly budget"), "{refused:?}");
    world.delete("first").await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn reads_use_the_other_replica_until_no_egress_is_left() {
    let world = World::with(Options::two_copies()).await;
    world.put("key", &bytes(1, 100_000)).await.unwrap();
    for backend in [0, 1] {
        limit(&world, backend, &[Resource::Egress], 150_000);
    }
    for _ in 0..2 {
        world.get("key").await.unwrap();
    }
    assert!(matches!(world.get("key").await, Err(Error::BudgetSpent)));
    assert_eq!([0, 1].map(|backend| client_gets(&world, backend)), [1, 1]);
    for backend in [0, 1] {
        limit(&world, backend, &[Resource::Egress], u64::MAX);
    }
    world.finish().await;
}

#[tokio::test]
async fn missing_garbage_does_not_hide_a_spent_budget() {
    let world = World::with(Options {
        backends: 2,
        ..Options::default()
    })
    .await;
    world.put("key", &bytes(1, 100_000)).await.unwrap();
    let blob = world.blobs_of("key")[0];
    world.copy(blob, 1).await;
    let remove = RemoveReplica {
        blob,
        address: world.blob(blob).replicas[0].address(),
        keep: 1,
    };
    let removed = world.metadata.execute(Command::RemoveReplica(remove)).await;
    assert_eq!(removed, Ok(Outcome::Done));
    let missing = Fault::FailBefore(|| ErrorKind::NotFound);
    world.backends[0].script.on(Operation::Get, When::Always, missing);
    limit(&world, 1, &[Resource::Egress], 50_000);
    assert!(matches!(world.get("key").await, Err(Error::BudgetSpent)));
    world.shutdown().await;
}

#[tokio::test]
async fn a_put_whose_body_breaks_off_is_charged_the_bytes_taken() {
    use node_backend::{
        Backend, BackendKey, Body, PutMode, PutOptions, memory::MemoryBackend, meter::Metered,
    };

    let world = World::new().await;
    let account = world.attached.usage().account(&name(0));
    let ingress = || account.this_month().unwrap().unwrap().committed.ingress;
    let (before, backend) = (
        ingress(),
        Metered::new(MemoryBackend::new(name(0)), Some(account.clone())),
    );
    let (mut writer, body) = Body::channel(1 << 20);
    let (key, options) = (
        BackendKey::parse("key").unwrap(),
        PutOptions {
            mode: PutMode::Replace,
            checksum: None,
        },
    );
    let write = async move { writer.write(vec![0; 100].into()).await.unwrap() };
    tokio::join!(backend.put(&key, body, options), write)
        .0
        .unwrap_err();
    assert_eq!(ingress() - before, 100);
    world.shutdown().await;
}

#[tokio::test]
async fn reads_prefer_the_cheapest_replica() {
    let world = World::with(Options::two_copies()).await;
    world.put("key", &bytes(1, 100)).await.unwrap();
    let price = Some(Price {
        egress_gb: 0.09,
        ..Price::default()
    });
    world.change_policy(|policy| {
        policy.budgets.insert(
            name(0),
            BudgetSettings {
                price,
                ..BudgetSettings::default()
            },
        );
    });
    world.get("key").await.unwrap();
    assert_eq!([0, 1].map(|backend| client_gets(&world, backend)), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn reads_spare_a_budget_unless_the_other_replica_costs_more() {
    let world = World::with(Options::two_copies()).await;
    world.put("key", &bytes(1, 100_000)).await.unwrap();
    limit(&world, 0, &[Resource::Egress], 1_000_000);
    let account = world.attached.usage().account(&name(0));
    account
        .charge(cost(Operation::Get, 750_000), Purpose::Client)
        .await
        .unwrap();
    world.get("key").await.unwrap();
    assert_eq!([0, 1].map(|backend| client_gets(&world, backend)), [1, 1]);

    world.change_policy(|policy| {
        policy.budgets.entry(name(1)).or_default().price = Some(Price {
            egress_gb: 0.09,
            ..Price::default()
        });
    });
    world.get("key").await.unwrap();
    assert_eq!([0, 1].map(|backend| client_gets(&world, backend)), [2, 1]);
    world.shutdown().await;
}

#[tokio::test]
async fn retries_leave_the_last_quarter_of_the_budgets_they_use() {
    let world = World::new().await;
    limit(&world, 0, &[Resource::Egress], 1_000_000);
    let id = world.backends[0].id;
    let read = cost(Operation::Get, 400_000);
    assert!(world.attached.affords_retry(id, read));
    let account = world.attached.usage().account(&name(0));
    for _ in 0..2 {
        account.charge(read, Purpose::Client).await.unwrap();
        assert!(!world.attached.affords_retry(id, read));
    }
    assert!(account.left_of_all_after(Counts::default()).is_in_last_quarter());
    assert!(world.attached.affords_retry(id, cost(Operation::Put, 1)));
    world.shutdown().await;
}

#[tokio::test]
async fn usage_is_reported_once_across_a_change_of_session() {
    let world = World::new().await;
    let (usage, month) = (
        world.attached.usage(),
        node_common::Billing::default().month_at(raft_time::Clock::now(&raft_time::SystemClock).0),
    );
    let account = usage.account(&name(0));
    account
        .charge(cost(Operation::Get, 7), Purpose::Client)
        .await
        .unwrap();
    usage.flush().await.unwrap();
    account
        .charge(cost(Operation::Get, 7), Purpose::Client)
        .await
        .unwrap();
    world.seal_session().await;
    usage.flush().await.unwrap_err();
    world.metadata.open_another_session().await.unwrap();
    usage.flush().await.unwrap();
    let client = queries::backend_usage(&world.metadata.local(), world.backends[0].id, month)
        .unwrap()
        .client;
    assert_eq!((client.get, client.egress), (2, 14));
    world.shutdown().await;
}

#[tokio::test]
async fn a_refusal_is_forgotten_when_its_month_ends() {
    let world = World::new().await;
    limit(&world, 0, &[Resource::Egress], 10);
    let account = world.attached.usage().account(&name(0));
    let now = account.now_ms();
    assert!(!account.affords(cost(Operation::Get, 1 << 20)));
    let billing = &account.settings().billing;
    let end = billing.period(billing.month_at(now)).end;
    for (time, expected) in [(end - 1, Some("test")), (end, None)] {
        let refused = account.refused_within(std::time::Duration::MAX, time);
        assert_eq!(refused.as_deref(), expected);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn a_replacement_does_not_inherit_the_usage_of_its_name() {
    let world = World::new().await;
    let name = name(1);
    let account = world.attached.usage().account(&name);
    for _ in 0..2 {
        let root = node_backend::KeyPrefix::root();
        let entered = crate::replicas::enter(&world.metadata, &name, "memory", &root).await;
        assert_eq!(client_gets(&world, 1), 0);
        let read = account.charge(cost(Operation::Get, 1), Purpose::Client);
        read.await.unwrap();
        world.attached.usage().flush().await.unwrap();
        assert_eq!(client_gets(&world, 1), 1);
        let remove = Command::SetBackendState(SetBackendState {
            backend: entered.unwrap().0,
            from: BackendState::Attaching,
            to: BackendState::Removed,
        });
        assert_eq!(world.metadata.execute(remove).await.unwrap(), Outcome::Done);
    }
    world.shutdown().await;
}
