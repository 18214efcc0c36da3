//! The disk tier with real files.
