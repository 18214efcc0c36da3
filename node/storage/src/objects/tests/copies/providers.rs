//! Providers that are slow, or refuse their key or writes.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::replicas::AttachError;

const DENIED: Fault = Fault::FailBefore(|| ErrorKind::Denied);

/// The first backend is a provider.
async fn with_provider(backends: u32) -> World {
    let world = world(backends, 2, 2).await;
    world.change_policy(|policy| {
        policy.breaker.enabled = true;
        policy.backends[0].is_provider = true;
    });
    world
}

async fn probe(world: &World) {
    let attached = world.attached.get(world.backends[0].id).unwrap();
    world.attached.probe(&attached).await;
}

#[track_caller]
fn assert_named(world: &World, words: &str) {
    let problem = world.attached.provider_problem().unwrap();
    assert!(problem.what.contains(&format!("memory-1 {words}")), "{problem}");
    assert!(problem.concerns("memory-1"), "{problem:?}");
}

#[tokio::test]
async fn slow_provider_ranks_last_but_costs_no_replica() {
    for (backends, expected) in [(3, [1, 2]), (2, [0, 1])] {
        let world = with_provider(backends).await;
        let attached = world.attached.get(world.backends[0].id).unwrap();
        for _ in 0..3 {
            attached.provider.lock().time_write(Duration::from_secs(100));
        }
        assert_named(&world, "is slow");
        assert!(world.attached.failing().is_empty());
        let mut found = store(&world, "k", SMALL).await;
        found.sort_unstable();
        assert_eq!(found, expected);
        // A fast write ends the demotion.
        assert_eq!(world.attached.provider_problem().is_none(), found.contains(&0));
        world.finish().await;
    }
}

#[tokio::test]
async fn provider_without_a_response_is_named() {
    let world = with_provider(2).await;
    world.take_down(0).await;
    assert_named(&world, "does not respond");
    world.bring_up(0).await;
    assert_eq!(world.attached.provider_problem(), None);
    world.shutdown().await;
}

#[tokio::test]
async fn provider_with_late_reads_is_named() {
    let world = world(1, 1, 1).await;
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    world.put("k", &bytes(1, SMALL)).await.unwrap();
    let script = &world.backends[0].script;
    for _ in 0..3 {
        let rule = script.on(Operation::Get, When::Always, Fault::Stall);
        let delay = async {
            script.until_fired(rule, 1).await;
            script.end(rule);
            tokio::time::pause();
            tokio::time::advance(Duration::from_millis(2_100)).await;
            tokio::time::resume();
            script.release().await;
        };
        let (read, ()) = tokio::join!(world.get("k"), delay);
        read.unwrap();
    }
    assert_named(&world, "is slow");
    assert!(world.attached.failing().is_empty());
    world.get("k").await.unwrap();
    assert_eq!(world.attached.provider_problem(), None);
    world.shutdown().await;
}

#[tokio::test]
async fn a_provider_is_named_while_a_reader_waits_for_it() {
    let world = world(1, 1, 1).await;
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    world.put("k", &bytes(1, SMALL)).await.unwrap();
    let script = &world.backends[0].script;
    let rule = script.on(Operation::Get, When::Always, Fault::Stall);
    let hang = async {
        script.until_fired(rule, 1).await;
        tokio::time::pause();
        tokio::time::sleep(Duration::from_secs(7)).await;
        tokio::time::resume();
        assert_named(&world, "does not respond to reads");
        assert!(world.attached.hangs(world.backends[0].id));
        script.end(rule);
        script.release().await;
    };
    let (read, ()) = tokio::join!(world.get("k"), hang);
    read.unwrap();
    assert_eq!(world.attached.provider_problem(), None);
    world.shutdown().await;
}

#[tokio::test]
async fn a_new_key_ends_refusals_without_a_write() {
    let world = with_provider(2).await;
    let rule = on_puts(&world, 0, DENIED);
    for _ in 0..3 {
        store(&world, "k", SMALL).await;
        probe(&world).await;
    }
    world.backends[0].script.end(rule);
    assert_named(&world, "refuses writes");

    let attached = world.attached.get(world.backends[0].id).unwrap();
    world.attached.key_changed(attached.backend.name());
    assert_eq!(world.attached.provider_problem(), None);
    let writes = world.attached.condition(attached.id).writes;
    assert_eq!(writes, node_planner::Availability::Up);

    world.shutdown().await;
}

#[tokio::test]
async fn a_new_key_is_checked_at_once_if_the_old_one_was_denied() {
    let world = with_provider(2).await;
    world.backends[0].script.on(Operation::Get, When::Always, DENIED);
    let attached = world.attached.get(world.backends[0].id).unwrap();
    attached.check_identity().await.unwrap_err();
    probe(&world).await;

    world.attached.key_changed(attached.backend.name());
    assert!(!world.attached.condition(attached.id).refuses_key);
    probe(&world).await;
    assert_named(&world, "refuses reads");
    world.shutdown().await;
}

#[tokio::test]
async fn only_refusals_count_as_refused_writes() {
    for (fault, is_refusal) in [(DENIED, true), (REFUSED, false)] {
        let world = with_provider(2).await;
        let rule = on_puts(&world, 0, fault);
        for _ in 0..3 {
            store(&world, "k", SMALL).await;
            probe(&world).await;
        }
        world.backends[0].script.end(rule);
        if is_refusal {
            assert_named(&world, "refuses writes");
            assert!(world.attached.failing().is_empty());
            assert_eq!(store(&world, "k", SMALL).await.len(), 2);
        }
        assert_eq!(world.attached.provider_problem(), None);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn one_denied_write_finds_a_revoked_key() {
    let world = with_provider(2).await;
    on_puts(&world, 0, DENIED);
    world.backends[0].script.on(Operation::Get, When::Always, DENIED);
    store(&world, "k", SMALL).await;
    probe(&world).await;
    assert_named(&world, "refuses reads: check its download cap");
    assert!(!world.attached.is_usable(world.backends[0].id));
    world.shutdown().await;
}

#[tokio::test]
async fn a_denied_read_checks_the_key() {
    for is_capped in [true, false] {
        let world = with_provider(2).await;
        let script = &world.backends[0].script;
        let attached = world.attached.get(world.backends[0].id).unwrap();
        let rule = script.on(Operation::Get, When::Always, DENIED);
        let read = node_backend::identity::read_identity(&*attached.backend, &attached.prefix).await;
        assert!(read.is_err());
        if !is_capped {
            script.end(rule);
        }
        probe(&world).await;
        assert_eq!(world.attached.condition(attached.id).refuses_key, is_capped);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn denied_background_requests_check_the_key() {
    use node_backend::{ListRequest, Listing};

    for is_revoked in [true, false] {
        let world = with_provider(2).await;
        let script = &world.backends[0].script;
        script.on(Operation::List, When::Always, DENIED);
        if is_revoked {
            script.on(Operation::Get, When::Always, DENIED);
        }
        let attached = world.attached.get(world.backends[0].id).unwrap();
        let request = ListRequest::first(Listing::Versions, attached.prefix.clone());
        assert!(attached.backend.list(&request).await.is_err());
        probe(&world).await;
        assert_eq!(world.attached.condition(attached.id).refuses_key, is_revoked);
        assert_eq!(world.attached.is_usable(attached.id), !is_revoked);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn key_can_be_refused_before_the_attachment() {
    let world = with_provider(2).await;
    let name = world.attached.policy().backends[0].name.clone();
    world.attached.remove(world.backends[0].id);
    let source = node_backend::Error::new(ErrorKind::Denied, Operation::Get, &Arc::new(name.clone()));
    let error = AttachError::Backend {
        name: name.clone(),
        source,
    };
    world
        .attached
        .note_attach_error(&world.metadata.local(), &name, &error);
    assert_named(&world, "refuses reads: check its download cap");
    world.shutdown().await;
}

#[tokio::test]
async fn problem_quotes_the_last_error_code() {
    use node_backend::s3::ProviderResponse;

    let world = with_provider(2).await;
    let attached = world.attached.get(world.backends[0].id).unwrap();
    for (kind, status, code, words) in [
        (
            ErrorKind::Unavailable,
            500,
            "InternalError",
            "fails writes with 500 InternalError: check the provider's status",
        ),
        (
            ErrorKind::Denied,
            403,
            "AccessDenied",
            "refuses writes with 403 AccessDenied: check its storage cap and the key's",
        ),
        (
            ErrorKind::Denied,
            400,
            "InvalidStorageClass",
            "refuses writes with 400 InvalidStorageClass: the provider has no such storage class",
        ),
    ] {
        for _ in 0..3 {
            let response = ProviderResponse::new(status, code);
            attached.provider.lock().write_failed(&kind, Some(response));
        }
        assert_named(&world, words);
    }
    assert!(!world.attached.provider_problem().unwrap().what.contains("key"));
    assert_eq!(store(&world, "k", SMALL).await.len(), 2);
    assert_eq!(world.attached.provider_problem(), None);
    world.shutdown().await;
}
