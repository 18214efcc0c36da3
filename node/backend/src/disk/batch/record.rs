//! The records of a batch and of its response: two big-endian `u32` lengths, a message in JSON, and data.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::disk::wire::{BoxError, Failure, Stat};

const PREFIX_BYTES: usize = 8;

/// The longest data and the longest key, escaped, need less.
pub(super) const MAX_BYTES: usize = 32 << 10;

/// A message of the response: the position of a call in its batch, and its result.
pub(super) type Finished = (usize, Result<Stat, Failure>);

pub(super) fn append(buffer: &mut BytesMut, message: &impl Serialize, data: &[u8]) {
    let json = serde_json::to_vec(message).unwrap_or_default();
    buffer.put_u32(json.len() as u32);
    buffer.put_u32(data.len() as u32);
    buffer.put_slice(&json);
    buffer.put_slice(data);
}

/// Removes the first record, or returns `None` if it is incomplete.
pub(super) fn take<T: DeserializeOwned>(buffer: &mut BytesMut) -> Result<Option<(T, Bytes)>, BoxError> {
    let Some(mut prefix) = buffer.get(..PREFIX_BYTES) else {
        return Ok(None);
    };
    let json_bytes = prefix.get_u32() as usize;
    let data_bytes = prefix.get_u32() as usize;
    let length = json_bytes.saturating_add(data_bytes);
    if length > MAX_BYTES {
        return Err(format!("a record of {length} bytes exceeds the limit of {MAX_BYTES}").into());
    }
    if buffer.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    buffer.advance(PREFIX_BYTES);
    let message = serde_json::from_slice(&buffer.split_to(json_bytes))?;
    Ok(Some((message, buffer.split_to(data_bytes).freeze())))
}
