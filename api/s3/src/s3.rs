//! The S3 front end.
//!
//! [`S3Service`] handles a request in these steps:
//!
//! 1. `request` rejects ambiguous or oversized requests and maps host, path, query and method to a target and an
//!    operation. Unimplemented features get 501.
//! 2. [`auth`] verifies the signature while the node's read barrier runs. The snapshot after the barrier decides
//!    which secret is valid.
//! 3. `ops` turns headers, query and XML into a call on [`ObjectGateway`](crate::port::ObjectGateway). [`body`]
//!    verifies bodies while they stream.
//! 4. `reply` streams the response, and a [`RequestObserver`] records the outcome.
//!
//! A parameter, header or element that asks for unimplemented behavior is rejected with an error that names it.
//! Parameters and headers that ask for nothing are ignored, as on AWS.

pub mod auth;
pub mod body;
pub mod proxy;
pub mod sts;

mod checksum;
mod config;
mod cors;
mod error;
mod event_record;
mod incoming;
mod misdirected;
mod observe;
mod observed_call;
mod ops;
mod percent;
mod reply;
mod request;
mod service;
mod shares;
mod signer;
mod token;
mod website;
mod xml;

use crate::{code, time};

pub use code::ErrorCode;
pub use config::{Limits, S3Config, S3Options, ServerSideEncryption};
pub use event_record::event_record;
pub use observe::{Ending, RequestDetails, RequestObserver, RequestRecord};
pub use observed_call::ObservedCall;
pub use reply::ReplyBody;
pub use service::{Answer, RequestIds, S3Service};
pub use token::TokenKey;
pub use website::WebsiteEndpoint;
