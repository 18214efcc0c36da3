//! Former names of released types.

pub use crate::peers::{AdminCertPolicy as AdminDoor, CertPolicy as Door, PeerCertPolicy as PeerDoor};
