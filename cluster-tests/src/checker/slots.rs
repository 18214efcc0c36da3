//! Assigns pending operations to positions in the bit sets of the search.

use crate::checker::bits::Bits;

/// What the search may do with an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It changes nothing and must have taken place before it returned.
    Read,
    /// It changes the register and must have taken effect before it returned.
    Write,
    /// It may take effect or not.
    Maybe,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    ToCome,
    Slot(usize),
    Closed,
}

/// Gives each open operation a small number, and takes it back when it is closed.
#[derive(Debug)]
pub(super) struct Slots {
    places: Vec<Place>,
    free: Vec<usize>,
    used: usize,
    pub(super) reads: Bits,
    pub(super) writes: Bits,
    pub(super) maybes: Bits,
}

impl Slots {
    pub(super) fn new(operations: usize) -> Self {
        Self {
            places: vec![Place::ToCome; operations],
            free: Vec::new(),
            used: 0,
            reads: Bits::default(),
            writes: Bits::default(),
            maybes: Bits::default(),
        }
    }

    pub(super) fn open(&mut self, operation: usize, kind: Kind) -> usize {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.used += 1;
            self.used - 1
        });
        self.places[operation] = Place::Slot(slot);
        match kind {
            Kind::Read => self.reads.set(slot),
            Kind::Write => self.writes.set(slot),
            Kind::Maybe => self.maybes.set(slot),
        }
        slot
    }

    /// The slot of an operation that is open.
    pub(super) fn get(&self, operation: usize) -> Option<usize> {
        match self.places[operation] {
            Place::Slot(slot) => Some(slot),
            Place::ToCome | Place::Closed => None,
        }
    }

    pub(super) fn is_closed(&self, operation: usize) -> bool {
        self.places[operation] == Place::Closed
    }

    /// Takes the slot of an open operation back.
    pub(super) fn close(&mut self, operation: usize) {
        if let Some(slot) = self.get(operation) {
            self.places[operation] = Place::Closed;
            self.reads.clear(slot);
            self.writes.clear(slot);
            self.maybes.clear(slot);
            self.free.push(slot);
        }
    }
}
