//! Who may do what: the access decision, its inputs and its explanations.

pub(super) mod access;
pub(super) mod attached;
pub(super) mod authorize;
pub(super) mod bucket_names;
pub(super) mod decision;
pub(super) mod explain;
pub(super) mod granted;
pub(super) mod implied_attributes;
pub(super) mod owners;
pub(super) mod reach;
pub(super) mod rights;
pub(super) mod sessions;
