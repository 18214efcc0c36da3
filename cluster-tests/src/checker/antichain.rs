//! A set of search configurations in which none dominates another.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher};

use crate::checker::bits::Bits;
use crate::checker::problem::Register;
use crate::checker::slots::Slots;

/// One explanation of all answers so far: what the register holds, and which open operations have taken
/// effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Configuration {
    pub(super) register: Register,
    pub(super) done: Bits,
}

/// Configurations of which none is at least as good as another.
///
/// Of two with the same register and the same writes done, one is at least as good if it has all reads
/// of the other behind it and has used up nothing more of what need not happen: whatever explains the
/// rest of the history from the other explains it from this one.
#[derive(Debug, Default)]
pub(super) struct Antichain {
    /// Hashed without a random seed, so that a search takes the same way every time.
    groups: HashMap<(Register, Bits), Vec<Bits>, BuildHasherDefault<DefaultHasher>>,
    count: usize,
}

impl Antichain {
    /// Takes a configuration; `false` if one at least as good is there.
    pub(super) fn insert(&mut self, new: &Configuration, slots: &Slots) -> bool {
        let key = (new.register, new.done.and(&slots.writes));
        let group = self.groups.entry(key).or_default();
        let as_good = |a: &Bits, b: &Bits| a.within(b, &slots.maybes) && b.within(a, &slots.reads);
        if group.iter().any(|old| as_good(old, &new.done)) {
            return false;
        }
        let before = group.len();
        group.retain(|old| !as_good(&new.done, old));
        self.count = self.count + group.len() + 1 - before;
        group.push(new.done.clone());
        true
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn into_configurations(self) -> impl Iterator<Item = Configuration> {
        self.groups.into_iter().flat_map(|((register, _), group)| {
            let configuration = move |done| Configuration { register, done };
            group.into_iter().map(configuration)
        })
    }
}
