//! The checker accepts valid histories and rejects mutated ones.

use cluster_tests::Rng;
use cluster_tests::checker::{Limits, Verdict, check};
use cluster_tests::history::{History, Operation};

use crate::plant::PLANTS;
use crate::simulation::{Shape, simulate};
use crate::{brute, histories, verdict};

/// Histories that may be drawn until a violation of a kind can be planted.
const DRAWS: usize = 20_000;
/// Operations of one key whose orders can all be tried.
const FEW: u64 = 8;

#[test]
fn histories_with_an_order_are_accepted() {
    let mut rng = Rng::of_test("histories_with_an_order_are_accepted");
    for n in 0..histories() {
        let shape = Shape::draw(&mut rng);
        let history = History::new(simulate(&mut rng, shape));
        let report = check(&history, &Limits::default());
        assert!(
            report.is_linearizable(),
            "history {n}, {shape:?}:\n{report}\n{history}"
        );
    }
}

#[test]
fn every_planted_violation_is_found() {
    let mut rng = Rng::of_test("every_planted_violation_is_found");
    let mut proved = 0;
    for n in 0..histories() {
        let (kind, plant) = PLANTS[n % PLANTS.len()];
        // Half of them in histories that are small enough for all orders to be tried.
        let small = (n / PLANTS.len()).is_multiple_of(2);
        let planted = (0..DRAWS).find_map(|_| {
            let shape = if small {
                Shape::small(&mut rng, FEW)
            } else {
                Shape {
                    keys: 1,
                    ..Shape::draw(&mut rng)
                }
            };
            let mut operations = simulate(&mut rng, shape);
            plant(&mut operations, &mut rng).then_some(operations)
        });
        let planted = planted.unwrap_or_else(|| panic!("{kind} could not be planted in {DRAWS} histories"));
        if small {
            assert!(
                !brute::has_an_order(&planted),
                "{kind} is none:\n{}",
                text(&planted)
            );
            proved += 1;
        }
        assert_eq!(
            verdict(&planted),
            Verdict::Violated,
            "{kind}:\n{}",
            text(&planted)
        );
    }
    assert!(proved * 3 > histories(), "{proved} were proved");
}

fn text(operations: &[Operation]) -> String {
    History::new(operations.to_vec()).to_string()
}
