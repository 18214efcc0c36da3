//! Writes trees of values as text, compares them, and generates the reference page.

pub(crate) mod differences;
pub(crate) mod document;
pub(crate) mod effective;
pub(crate) mod kit;
pub(crate) mod reference;
pub(crate) mod statement;
pub(crate) mod urls;
