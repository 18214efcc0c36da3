//! Logs and metrics for failing backends and under-replicated writes.

use node_backend::breaker::CircuitState;
use node_common::{audit, names};
use raft_types::{BackendName, BlobId};

/// Shows the position of a circuit breaker.
pub(crate) fn circuit_is(backend: &BackendName, state: CircuitState) {
    let value = match state {
        CircuitState::Closed => 0.0,
        CircuitState::Open => 1.0,
        CircuitState::HalfOpen => 2.0,
    };
    metrics::gauge!(names::BREAKER_STATE, "name" => backend.to_string()).set(value);
}

/// A circuit breaker has changed its position.
pub(crate) fn circuit_changed(backend: &BackendName, from: CircuitState, to: CircuitState) {
    circuit_is(backend, to);
    let name = backend.to_string();
    metrics::counter!(names::BREAKER_TRANSITIONS, "name" => name, "from" => label(from), "to" => label(to))
        .increment(1);
    if from == CircuitState::Closed {
        audit!(WARN, "backend.circuit.opened", %backend, "circuit breaker opened: backend keeps failing");
    } else if to == CircuitState::Closed {
        audit!(INFO, "backend.circuit.closed", %backend, "circuit breaker closed: backend is back in use");
    }
}

/// A write has ended and left its blob with fewer copies than the factor.
pub(crate) fn shortage(blob: BlobId, copies: usize, wanted: usize) {
    metrics::counter!(names::WRITE_SHORTAGES).increment(1);
    audit!(WARN, "replication.shortage", %blob, copies, wanted, "write is under-replicated; repair will add the missing replicas");
}

/// Another backend takes the place of one that failed during a write.
pub(crate) fn failover(failed: &BackendName) {
    metrics::counter!(names::WRITE_FAILOVERS, "failed_backend" => failed.to_string()).increment(1);
}

fn label(state: CircuitState) -> &'static str {
    match state {
        CircuitState::Closed => "closed",
        CircuitState::Open => "open",
        CircuitState::HalfOpen => "half-open",
    }
}
