//! Signature verification tests. Accepted requests are checked against published examples, a reference signer and a
//! real client; rejected requests are checked for the right error.

mod arbitrary;
mod botocore;
mod canonical;
mod published;
mod refusals;
mod secrecy;
mod times;
