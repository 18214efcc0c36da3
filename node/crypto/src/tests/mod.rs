//! Tests that need crate internals: fixed data keys, the second AEAD implementation, raw primitives.

mod differential;
mod format_page;
mod golden;
mod payload;
mod vectors;
