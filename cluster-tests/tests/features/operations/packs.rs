//! Small replicas share packs on a cluster from `init`, and are repaired and rebuilt like files.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::{backend, wait};
use cluster_tests_kit::replica;

use super::machines::{OBJECTS, fill, read_all, rebuild_from_disks};

/// The replicas on a machine's disk, which must all be packed.
fn packed(machine: &Machine) -> Vec<PathBuf> {
    let stored = backend::attempts(&machine.path("var/objects"));
    let paths: Vec<_> = stored.into_iter().map(|file| file.path).collect();
    assert!(
        paths.iter().all(|path| replica::pack_of(path).is_some()),
        "{paths:?}"
    );
    paths
}

fn bodies(machine: &Machine) -> BTreeSet<Vec<u8>> {
    packed(machine)
        .iter()
        .filter_map(|path| replica::read(path))
        .collect()
}

/// Verifies every object, which reports bad replicas to the repair job. Returns how many objects failed.
fn count_damaged(machine: &Machine) -> usize {
    let fails = |n: &u8| machine.admin(&format!("object verify bucket {n}")).code != 0;
    (0..OBJECTS).filter(fails).count()
}

/// Waits until both disks have the same stored bytes for every object.
async fn until_mirrored(intact: &Machine, other: &Machine) {
    wait::until("two intact replicas of each object", PATIENCE, || async {
        let count = bodies(intact).intersection(&bodies(other)).count();
        (count == usize::from(OBJECTS))
            .then_some(())
            .ok_or(format!("{count} objects have them"))
    })
    .await;
    wait::until_true("a clean verification", PATIENCE, || count_damaged(intact) == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn packed_replicas_are_repaired_and_rebuilt() {
    let ([mut first, mut second], key) = grown().await;
    fill(&first.client(&key)).await;
    until_mirrored(&first, &second).await;

    // Bit rot and a lost record do not affect the rest of their pack.
    first.admin("jobs pause repair").expect(0);
    let replicas = packed(&second);
    replica::damage(&replicas[0], 500);
    replica::remove(&replicas[1]);
    assert_eq!(count_damaged(&first), 2);
    read_all(&second.client(&key)).await;
    first.admin("jobs resume repair").expect(0);
    until_mirrored(&first, &second).await;

    // The other disk loses its packs, so the repaired replicas are now the only ones.
    first.admin("jobs pause repair").expect(0);
    let packs = backend::packs(&first.path("var/objects"));
    assert!(packs.len() < usize::from(OBJECTS) / 2, "{packs:?}");
    for pack in packs {
        fs::remove_file(pack).unwrap();
    }
    assert_eq!(count_damaged(&first), usize::from(OBJECTS));
    read_all(&first.client(&key)).await;
    first.admin("jobs resume repair").expect(0);
    until_mirrored(&second, &first).await;

    let kit = first.path("kit");
    first.admin(&format!("recovery-kit {}", kit.display())).expect(0);
    rebuild_from_disks(&mut first, &mut second, &kit).await;
    read_all(&first.client(&key)).await;
}
