//! Crash points in lifecycle transitions, from a class on providers `a` and `b` to one on `b` and `c`.

use cluster_tests::audit::Layout;
use cluster_tests::hooks::Held;

use crate::lifecycle::{delete_rule, set_rule};
use crate::request::Request;
use crate::rig::{MEDIUM, Rig, SMALL, first_at};

const CLASS_HEADER: &str = "x-amz-storage-class";
const COLD: &str = "GLACIER_IR";

/// The rule selects by size, so later runs spare the new version.
pub(crate) async fn overwritten_meanwhile(rig: &mut Rig) {
    let moved = format!("{}-moved", rig.key);
    rig.write_to(&moved, MEDIUM).await;
    rig.write(MEDIUM).await;
    let transition = hold_transition(rig).await;
    rig.write(SMALL).await;
    rig.strike_job(transition).await;
    finish_transition(rig).await;
    for (path, class) in [(&moved, Some(COLD)), (&rig.key, None)] {
        let response = rig.ask(&Request::get(path)).await.expect(200);
        assert_eq!(response.header(CLASS_HEADER), class, "{path}");
    }
}

pub(crate) async fn added_and_not_removed(rig: &mut Rig) {
    rig.write(MEDIUM).await;
    let before = rig.ask(&Request::get(&rig.key)).await.expect(200);
    let removal = hold_transition(rig).await;
    assert_eq!(rig.inventory().await.count(&Layout::new(3, 0)), 1);
    rig.strike_job(removal).await;
    finish_transition(rig).await;
    let after = rig.ask(&Request::get(&rig.key)).await.expect(200);
    assert_eq!(after.header(CLASS_HEADER), Some(COLD));
    for name in ["etag", "last-modified"] {
        assert_eq!(after.headers[name], before.headers[name], "{name}");
    }
}

async fn hold_transition(rig: &Rig) -> Held {
    rig.until_state("both replicas", |state| state.repairs == 0).await;
    let rule = format!(
        "<Filter><ObjectSizeGreaterThan>{SMALL}</ObjectSizeGreaterThan></Filter>\
         <Transition><Date>2020-01-01T00:00:00Z</Date><StorageClass>{COLD}</StorageClass></Transition>"
    );
    let point = rig.arm();
    set_rule(rig, &rule).await;
    first_at(point).await
}

/// Waits until `a` holds only small objects and `c` only the others, then deletes the rule.
async fn finish_transition(rig: &Rig) {
    rig.until_state("every replica in its class", |state| {
        state.backends.iter().all(|backend| {
            backend.references.iter().all(|replica| {
                let excluded = if replica.size < MEDIUM as u64 { "c" } else { "a" };
                backend.name != excluded
            })
        })
    })
    .await;
    delete_rule(rig).await;
}
