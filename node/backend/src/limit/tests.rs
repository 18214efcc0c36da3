use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use super::*;
use crate::memory::MemoryBackend;

const WAIT: Duration = Duration::from_secs(10);

fn limit(slots: usize) -> Limit<MemoryBackend> {
    let options = LimitOptions {
        concurrent: NonZeroUsize::new(slots).unwrap(),
        waiting: 8,
    };
    Limit::new(MemoryBackend::new(BackendName::new("far").unwrap()), options).with_longest_wait(WAIT)
}

fn blob_key() -> BackendKey {
    let text = format!(".holdfast/{0:032}-{0:024}/{0:016}/{0:032}-{0:08}", 0);
    BackendKey::parse(&text).unwrap()
}

#[tokio::test(start_paused = true)]
async fn transfers_leave_slots_to_other_users_and_short_requests() {
    let limit = limit(4);
    let slot = |user: &str, length: u64| {
        let requester = Requester::new(None, Duration::ZERO);
        requester.set_user(user.into());
        assert!(requester.admit_body(length));
        limit.slot(Operation::Get, requester.sync_scope(|| charged_user(&blob_key())))
    };
    let _held = [(); 3].map(|()| slot("ann", 1 << 20).now_or_never().unwrap().unwrap());
    let began = Instant::now();
    let mut fourth = Box::pin(slot("ann", 1 << 20));
    assert!((&mut fourth).now_or_never().is_none());
    assert!(slot("bob", 1 << 20).now_or_never().unwrap().is_ok());
    assert!(slot("ann", 100).now_or_never().unwrap().is_ok());
    assert!(
        fourth
            .await
            .is_err_and(|error| error.is_from_local_queue() && !error.is_transient())
    );
    assert!(began.elapsed() >= WAIT);
}

#[tokio::test(start_paused = true)]
async fn a_wait_in_the_queue_is_no_response_time() {
    let limit = limit(1);
    let held = limit.slot(Operation::Get, None).await.unwrap();
    let release = async move {
        sleep(WAIT / 2).await;
        drop(held);
    };
    let key = blob_key();
    let queued = QueueFlag::default();
    let ((head, time), ()) = tokio::join!(queued.scope(response_time(limit.head(&key))), release);
    assert!(head.unwrap_err().is_not_found());
    assert_eq!(time, Duration::ZERO);
    assert!(queued.is_set());
}

#[tokio::test(start_paused = true)]
async fn a_request_that_outlives_preempted_work_finishes() {
    let limit = limit(1);
    let held = limit.slot(Operation::Get, None).await.unwrap();
    let mut request = Box::pin(limit.slot(Operation::Get, None));
    assert!(preemptible(&mut request).await.is_none());
    drop(held);
    assert!(timeout(WAIT, request).await.unwrap().is_ok());
}
