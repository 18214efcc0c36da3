//! Tests of attempts, tickets and epochs, using a real state machine.

mod epochs;
mod quotas;
mod tickets;
