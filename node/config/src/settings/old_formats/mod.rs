//! Reads what only earlier releases have stored. Each module is named for the last release that wrote its format.

pub(crate) mod v0_7;
