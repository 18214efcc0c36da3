//! The status codes that the admin service's background tasks set and clear.

use std::panic;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use node_common::findings::Code;
use node_storage::jobs::BackgroundTasks;

use super::{cluster, file};

#[tokio::test]
async fn a_failed_key_replacement_is_reported_until_it_advances() {
    let (world, admin) = cluster().await;
    let folder = tempfile::tempdir().unwrap();
    admin.service().unwrap().config.lock().node.data_dir = folder.path().into();
    world.keys.was_shut_out.store(true, Ordering::Relaxed);
    let mut tasks = BackgroundTasks::new(Arc::clone(&world.local_status));
    tasks.spawn(admin.drive_key_replacements());
    world
        .assert_failure_sets("ChangeSecrets", Code::KeyReplacementFailing)
        .await;
    tasks.shutdown().await;
    world.shutdown().await;
}

#[tokio::test]
async fn a_replaced_disk_is_reported_while_its_removal_fails() {
    let (world, admin) = cluster().await;
    let service = admin.service().unwrap();
    let settings = file(
        "backends: [{name: memory-1, type: memory}, \
         {name: d, type: node, node: n9, path: /d, replaced_by: memory-1}]",
    );
    Box::pin(service.agreement.reach(&settings)).await.unwrap();
    let mut tasks = BackgroundTasks::new(Arc::clone(&world.local_status));
    tasks.spawn(admin.clone().finish_replacements());
    world
        .assert_failure_sets("ProposeSettings", Code::DiskReplacementFailing)
        .await;
    assert!(service.current_settings().unwrap().replaced.is_empty());
    tasks.shutdown().await;
    world.shutdown().await;
}

/// Only a restart of the process clears this code.
#[tokio::test]
async fn a_panic_outside_the_jobs_is_reported() {
    let (world, admin) = cluster().await;
    let mut tasks = BackgroundTasks::new(Arc::clone(&world.local_status));
    admin.monitor(None, &mut tasks);
    tokio::task::yield_now().await;
    assert!(!world.local_status.is_set(Code::TaskPanicked));

    let hook = panic::take_hook();
    node_server::telemetry::report_panics();
    let outcome: Result<(), _> = panic::catch_unwind(|| panic!("a bug"));
    panic::set_hook(hook);
    assert!(outcome.is_err());
    world.until_code(Code::TaskPanicked, true).await;
    tasks.shutdown().await;
    world.shutdown().await;
}
