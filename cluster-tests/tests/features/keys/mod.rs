//! Master keys, key rotation and conversion of encrypted objects.

mod conversion;
mod key_rotation;
mod replacement;
mod vault;
