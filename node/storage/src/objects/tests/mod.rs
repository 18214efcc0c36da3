//! Tests of the use cases, with a real state machine and scripted backend faults.

mod compression;
mod copies;
mod deletes;
mod dropped;
mod memory;
mod opaque_etags;
mod outcomes;
mod puts;
mod reads;
mod s3;
mod take_overs;
mod undeletes;
mod uploads;
mod verifying;
