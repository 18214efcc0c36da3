//! Tests of the shared cache over in-memory streams.
