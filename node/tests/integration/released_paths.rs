//! The released paths of items that have moved. `make check-api` excuses a missing item only if it is imported here.

#![expect(unused_imports, reason = "the test is that these compile")]

use api::port::Operation as _;
use raft::Applied as _;
use raft_machine::Applied as _;
use raft_machine::apply::apply as _;
use raft_machine::queries::has_feature_v2 as _;
use raft_machine::queries::outcome as _;
use raft_machine::queries::overrides_declaration as _;
use raft_types::commands::Command as _;
use raft_types::commands::Envelope as _;
use raft_types::feature_level::Feature as _;
use raft_types::feature_level::FeatureV2 as _;
use raft_types::keys::Table as _;
use raft_types::records::DocumentKind as _;
