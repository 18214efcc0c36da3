//! Validates cluster settings against the constraints of this node and the running cluster.

use node_common::Webhook;
use node_common::targets::TargetKind;
use node_config::{BackendSettings, ClusterSettings, EncryptionMode};
use raft_types::records::StorageClass;
use raft_types::{BackendName, BucketName, FeatureLevel};

/// The constraints that this node puts on the settings.
#[derive(Clone, Debug, Default)]
pub struct SettingsValidator {
    /// Reserved bucket names.
    pub reserved_buckets: Vec<String>,
    /// Whether there is a master key.
    pub has_master_key: bool,
}

/// Why the cluster cannot use the given settings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSettings {
    /// The bucket name is reserved by the node.
    #[error("the bucket name {0} is reserved")]
    Reserved(String),
    /// The declared configuration of a bucket conflicts with the cluster's state.
    #[error("cannot configure bucket {0}: {1}")]
    Declaration(BucketName, String),
    /// Its objects would silently move to the backends of `STANDARD`.
    #[error(
        "bucket {1} has objects or uploads in the storage class {0}: keep the class, with a backend that the bucket may \
         use, or first copy them to another class"
    )]
    ClassInUse(StorageClass, BucketName),
    /// Its objects would silently move onto the nodes' disks.
    #[error(
        "storage class {0} is limited to providers, and without its `backends` its objects would move onto the nodes' \
         disks; copy `storage_classes` from `holdfast admin cluster settings show`. To use the disks too, list them in \
         its `backends`, or run `holdfast admin backends use --all`"
    )]
    OpenedToDisks(StorageClass),
    /// The bucket's objects would silently move onto the nodes' disks.
    #[error(
        "bucket {0} is limited to providers, and without its `backends` its objects would move onto the nodes' disks; \
         copy its entry in `buckets` from `holdfast admin cluster settings show`. To use the disks too, list them in \
         its `backends`"
    )]
    BucketOpenedToDisks(BucketName),
    /// A new lifecycle rule would apply to more than one bucket.
    #[error(
        "lifecycle.rules[{0}].prefix has no slash, so it would expire every bucket whose name starts with it; write \
         `BUCKET/`, with one rule for each bucket"
    )]
    OpenPrefix(usize),
    /// Events would go to the default port of the URL's scheme.
    #[error("the URL of the webhook at {0} has an invalid port; give a number up to 65535")]
    InvalidPort(String),
    /// Encryption needs a master key, and none is configured.
    #[error("cannot enable encryption: this node has no master key")]
    NoMasterKey,
    /// `serve DIR` was started without the key of its folder.
    #[error(
        "this folder is encrypted: set HOLDFAST_MASTER_KEY_FILE to the file with its master key, which the recovery \
         kit also holds. To rotate the key, or if it is lost, start with --config"
    )]
    EncryptedFolder,
    /// Nodes of the earlier release could not read them.
    #[error(
        "the settings need feature level {0} ({1}) because of {2}: leave that out until you have upgraded every node and \
         run `holdfast admin cluster upgrade finalize`"
    )]
    Level(FeatureLevel, &'static str, String),
    /// The backend is not shared: each node would see different storage.
    #[error(
        "backend {backend} is not accessible to all {nodes} nodes of the cluster: a directory needs \
         shared: true"
    )]
    Unshared {
        /// The number of nodes.
        nodes: usize,
        /// The first such backend.
        backend: BackendName,
    },
}

impl SettingsValidator {
    /// Checks that a cluster of `nodes` nodes can use these settings.
    ///
    /// # Errors
    /// The settings are invalid for this node or cluster size.
    pub fn validate(&self, new: &ClusterSettings, nodes: usize) -> Result<(), InvalidSettings> {
        let is_reserved = |name: &str| self.reserved_buckets.iter().any(|reserved| reserved == name);
        if let Some(bucket) = new
            .buckets
            .iter()
            .find(|bucket| is_reserved(bucket.name.as_str()))
        {
            return Err(InvalidSettings::Reserved(bucket.name.to_string()));
        }
        if new.encryption.mode == EncryptionMode::On && !self.has_master_key {
            return Err(InvalidSettings::NoMasterKey);
        }
        match unshared(new) {
            Some(backend) if nodes > 1 => Err(InvalidSettings::Unshared {
                nodes,
                backend: backend.name.clone(),
            }),
            _ => Ok(()),
        }
    }
}

/// Whether every release that may run at `level` can read these settings.
pub fn validate_level(new: &ClusterSettings, level: FeatureLevel) -> Result<(), InvalidSettings> {
    let missing = new
        .feature_causes()
        .into_iter()
        .find(|(feature, _)| level < feature.since());
    missing.map_or(Ok(()), |(feature, key)| {
        Err(InvalidSettings::Level(
            feature.since(),
            feature.summary(),
            key.to_owned(),
        ))
    })
}

/// Refuses a lifecycle prefix without a slash, unless the `present` settings have it already.
pub(crate) fn validate_prefixes(
    present: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<(), InvalidSettings> {
    let is_known = |prefix: &str| {
        present
            .automation
            .open_prefixes()
            .any(|(_, known)| known == prefix)
    };
    let added = new
        .automation
        .open_prefixes()
        .find(|(_, prefix)| !is_known(prefix));
    added.map_or(Ok(()), |(index, _)| Err(InvalidSettings::OpenPrefix(index)))
}

/// Refuses a webhook URL with an invalid port, unless the `present` settings have it already.
pub(crate) fn validate_ports(
    present: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<(), InvalidSettings> {
    let added = webhooks(new).find(|webhook| {
        Webhook::has_invalid_port(&webhook.url) && webhooks(present).all(|known| known.url != webhook.url)
    });
    // The rest of the URL may hold a token.
    added.map_or(Ok(()), |webhook| {
        let host = webhook.url.host().unwrap_or_default();
        Err(InvalidSettings::InvalidPort(host.to_owned()))
    })
}

fn webhooks(settings: &ClusterSettings) -> impl Iterator<Item = &Webhook> {
    let of_targets = settings.targets.iter().filter_map(|target| match &target.kind {
        TargetKind::Webhook(webhook, _) => Some(&**webhook),
        _ => None,
    });
    settings.automation.webhooks.iter().chain(of_targets)
}

/// Finds a backend that would refer to different storage on each node.
pub fn unshared(settings: &ClusterSettings) -> Option<&BackendSettings> {
    settings.backends.iter().find(|backend| !backend.is_shared())
}
