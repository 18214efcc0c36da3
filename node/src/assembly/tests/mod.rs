//! Effects of startup on the replicated state, including under failures.

mod adopting;
mod attaching;
mod credentials;
mod settings;
mod starting;
