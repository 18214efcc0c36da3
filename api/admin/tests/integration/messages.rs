//! What the messages show in JSON and in debug output.

use api_admin::proto::{
    ApplySettingsRequest, Backend, BackendState, IssuedToken, NodeStatus, ReplicaState, Role, StoredReplica,
    Vote,
};
use serde_json::json;

#[test]
fn json_shows_enum_fields_by_name() {
    let node = NodeStatus {
        role: Role::Promoting.into(),
        vote: Vote::Automatic.into(),
        ..NodeStatus::default()
    };
    let shown = json!(node);
    assert_eq!(shown["role"], "promoting");
    assert_eq!(shown["vote"], "automatic");
    assert_eq!(serde_json::from_value::<NodeStatus>(shown).unwrap(), node);

    let backend = Backend {
        state: BackendState::Draining.into(),
        ..Backend::default()
    };
    assert_eq!(json!(backend)["state"], "draining");
    let replica = StoredReplica {
        state: ReplicaState::Suspect.into(),
        ..StoredReplica::default()
    };
    assert_eq!(json!(replica)["state"], "suspect");
}

#[test]
fn json_shows_a_value_of_a_newer_release_as_unknown() {
    let backend = Backend {
        state: 99,
        ..Backend::default()
    };
    assert_eq!(json!(backend)["state"], "unknown");
}

#[test]
fn debug_output_omits_secrets() {
    let token = IssuedToken {
        token: "secret".to_owned(),
        ..IssuedToken::default()
    };
    let request = ApplySettingsRequest {
        yaml: "secret".to_owned(),
        ..ApplySettingsRequest::default()
    };
    assert!(!format!("{token:?} {request:?}").contains("secret"));
}
