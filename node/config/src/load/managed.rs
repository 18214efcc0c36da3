//! Merges a file with the managed settings that are saved in `cluster.settings_file`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::{Map, Value as Json, json};

use super::file_edit::FileEdit;
use crate::render::effective::written;
use crate::render::statement::works;
use crate::schema::field::FromSection;
use crate::schema::tree::{Origin, Section, Value};
use crate::schema::{Form, RootKeys, Scope};
use crate::settings::managed::{FileSource, SavedCluster};
use crate::{
    ClusterSettings, Config, JoinConfig, PeerConfig, Problem, Problems, Secret, TokenSource, Warning,
};

/// Completes `config` from `cluster.settings_file`, and records what its own file sets.
pub(super) fn complete(
    config: &mut Config,
    tree: &Section,
    is_standalone: bool,
    demo_settings_file: Option<PathBuf>,
    variables: BTreeSet<String>,
    warnings: &mut Vec<Warning>,
) -> Result<(), Vec<Problem>> {
    let root = RootKeys::from_section(tree);
    let key = &root.cluster.settings_file;
    let mut file = FileSource {
        node_keys: node_keys(tree),
        cluster_keys: given(tree, &|scope| scope != Scope::Node).into(),
        is_demo: demo_settings_file.is_some(),
        settings_file: key.value().or(demo_settings_file),
        saved: SavedCluster::default(),
        data_dir_warning: crate::build::data_dir_warning(tree),
        is_standalone,
        variables,
        ..FileSource::default()
    };
    if let Some(path) = &file.settings_file
        && let Some(cluster) = &mut config.node.cluster
        && let Some(secret_file) = &cluster.secret_file
    {
        let unusable = |error| {
            vec![Problem::new(
                key.path(),
                format!("cannot use {}: {error}", path.display()),
            )]
        };
        file.saved = SavedCluster::read(path, secret_file).map_err(unusable)?;
        if file.saved.is_founded {
            drop_unedited_peers(&mut cluster.peers, &mut file.saved.founders);
        }
        let saved = &file.saved;
        if let Some(token) = &saved.join_token {
            cluster.join = Some(JoinConfig {
                token: TokenSource::Text(Secret::new(token.clone())),
                addresses: saved.members.values().cloned().collect(),
            });
        }
        // Otherwise the node has no settings until it has reached its cluster.
        if !saved.settings.is_empty() || tree.gives("backends") {
            (config.cluster, file.edit_problems) =
                offline_settings(&file).map_err(|problems| Vec::from_iter(problems.iter().cloned()))?;
        }
    }
    let problems = file.edit_problems.iter().flat_map(Problems::iter);
    warnings.extend(problems.map(Problem::redacted).map(|problem| Warning {
        path: problem.path,
        message: format!(
            "{}; this file's edit conflicts with the cluster settings, and is not applied",
            problem.message
        ),
    }));
    config.cluster.file = Arc::new(file);
    Ok(())
}

/// Drops the entries that `init` wrote, because founders move and leave. An entry that an operator has edited applies.
/// It also leaves `founders`, which the node saves, so that a later edit back to the first address applies too.
fn drop_unedited_peers(peers: &mut Vec<PeerConfig>, founders: &mut BTreeMap<String, String>) {
    peers.retain(|peer| founders.get(peer.name.as_str()) != Some(&peer.addr));
    for peer in peers {
        founders.remove(peer.name.as_str());
    }
}

/// The settings for use without a cluster: the saved ones, with what has changed in the file since they were saved.
/// Also returns the problems of an edit that had to be left out.
fn offline_settings(file: &FileSource) -> Result<(ClusterSettings, Option<Problems>), Problems> {
    let saved = &file.saved;
    let keys = &file.cluster_keys;
    if saved.settings.is_empty() {
        return Ok((ClusterSettings::read(&keys.to_string())?, None));
    }
    let current = ClusterSettings::read(&saved.settings)?;
    let edit = match &saved.file_keys {
        Some(old) => FileEdit::since(&current, old, file),
        None => FileEdit::adding(keys),
    };
    let problems = match edit.reconcile(&current) {
        Ok((settings, _)) => return Ok((settings, None)),
        Err(problems) if saved.is_founded => problems,
        Err(problems) => return Err(problems),
    };
    // An admin's change must not keep the node from starting, and a restore may need the file's new credentials.
    let backends = FileEdit {
        old: json!({"backends": edit.old["backends"]}),
        new: json!({"backends": edit.new["backends"]}),
    };
    let settings = backends
        .reconcile(&current)
        .map_or(current, |(settings, _)| settings);
    Ok((settings, Some(problems)))
}

/// The node keys that the file sets. Recovery kits and invitations find earlier master keys only under
/// `previous_keys`, so `previous_key_files` is merged into that list.
fn node_keys(tree: &Section) -> Json {
    let mut keys = given(tree, &|scope| scope == Scope::Node);
    if let Some(Json::Object(encryption)) = keys.get_mut("encryption")
        && let Some(Json::Array(files)) = encryption.remove("previous_key_files")
        && let Json::Array(previous) = encryption
            .entry("previous_keys")
            .or_insert(Json::Array(Vec::new()))
    {
        let paths = files.iter().filter_map(Json::as_str);
        previous.extend(paths.map(|path| Json::from(format!("file:{path}"))));
    }
    keys.into()
}

/// The values that the file sets in the selected scopes, as a file would have them.
fn given(section: &Section, selects: &dyn Fn(Scope) -> bool) -> Map<String, Json> {
    let text = |text: &str| Json::from(text.replace('$', "$$"));
    let mut found = Map::new();
    for key in section.keys.iter().filter(|key| works(key)) {
        let Some((value, Origin::Given)) = section.values.get(key.name) else {
            continue;
        };
        let json = match value {
            Value::Section(below) => match given(below, selects) {
                keys if keys.is_empty() => continue,
                keys => keys.into(),
            },
            _ if !selects(key.scope) => continue,
            Value::Sections(items) => items.iter().map(|item| given(item, &|_| true)).collect(),
            Value::Texts(texts) => texts.iter().map(|item| text(item)).collect(),
            Value::Secret(lines) if matches!(key.form, Form::Secrets) => lines
                .expose()
                .split(['\0', '\n'])
                .filter(|line| !line.is_empty())
                .map(text)
                .collect(),
            Value::Secret(secret) => text(secret.expose()),
            scalar => yaml_serde::from_str(&written(scalar)).unwrap_or_default(),
        };
        found.insert(key.name.to_owned(), json);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An admin has added the issuer `ci` and its role.
    const SETTINGS: &str = "
backends: [{name: cloud, endpoint: 'https://s3.test', bucket: b, access_key_id: ID, secret_access_key: old}]
oidc:
  issuers: [{name: corp, url: 'https://corp.test', audiences: [s3]}, {name: ci, url: 'https://ci.test', audiences: [s3]}]
  roles: [{name: build, issuer: ci, conditions: [{claim: sub, values: [x]}], actions: [read]}]
";

    fn edited(old: &Json, new: &Json) -> FileSource {
        FileSource {
            cluster_keys: new.clone(),
            saved: SavedCluster {
                settings: SETTINGS.to_owned(),
                is_founded: true,
                file_keys: Some(old.clone()),
                ..SavedCluster::default()
            },
            ..FileSource::default()
        }
    }

    #[test]
    fn a_peer_can_move_back_to_its_first_address() {
        let mut founders = BTreeMap::from([("a".to_owned(), "first:9100".to_owned())]);
        for (addr, kept) in [
            ("first:9100", 0),
            ("first:9100", 0),
            ("second:9100", 1),
            ("first:9100", 1),
        ] {
            let mut peers = vec![PeerConfig {
                name: "a".parse().unwrap(),
                addr: addr.to_owned(),
            }];
            drop_unedited_peers(&mut peers, &mut founders);
            assert_eq!(peers.len(), kept, "{addr}");
        }
    }

    #[test]
    fn an_unchanged_file_changes_nothing() {
        let current = ClusterSettings::read(SETTINGS).unwrap();
        let corp = current.to_json().unwrap()["oidc"]["issuers"][0].take();
        let keys = json!({"oidc": {"issuers": [corp]}});
        let (settings, problems) = offline_settings(&edited(&keys, &keys)).unwrap();
        assert_eq!(settings.document(), current.document());
        assert!(problems.is_none());
    }

    #[test]
    fn new_credentials_apply_despite_a_conflict() {
        let old: Json = yaml_serde::from_str(SETTINGS).unwrap();
        let mut keys = json!({"backends": old["backends"], "oidc": {"issuers": [old["oidc"]["issuers"][0]]}});
        keys["backends"][0]["secret_access_key"] = "new".into();
        let (settings, problems) = offline_settings(&edited(&old, &keys)).unwrap();
        assert_eq!(
            settings.to_json().unwrap()["backends"][0]["secret_access_key"],
            "new"
        );
        assert_eq!(settings.oidc.issuers.len(), 2);
        assert!(problems.is_some());
    }
}
