//! The status code that is set along with the gauges.

use std::sync::Arc;
use std::time::Duration;

use node_backend::BodyMemory;
use node_common::findings::Code;
use node_storage::objects::BodyBudget;
use node_storage::testing::{Options, World, bytes};

use crate::assembly::gauges::{GaugeParts, Gauges};

#[tokio::test]
async fn a_refusal_for_lack_of_memory_is_reported_for_a_minute() {
    let memory = BodyMemory::new(16 << 20);
    let budget = BodyBudget::new(memory.clone());
    let options = Options {
        budget: budget.clone(),
        ..Options::default()
    };
    let world = World::with(options).await;
    let gauges = Gauges::start(GaugeParts {
        metadata: world.metadata.clone(),
        keys: Arc::clone(&world.keys),
        backends: Arc::clone(&world.attached),
        budget,
        local_status: Arc::clone(&world.local_status),
    });
    let body = bytes(1, 4096);
    world.put("fits", &body).await.unwrap();
    assert!(!world.local_status.is_set(Code::MemoryShort));

    let taken = memory.take(memory.size()).await;
    world.put("refused", &body).await.unwrap_err();
    drop(taken);
    world.until_code(Code::MemoryShort, true).await;

    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(1)).await;
    tokio::time::resume();
    world.until_code(Code::MemoryShort, false).await;
    drop(gauges);
    world.shutdown().await;
}
