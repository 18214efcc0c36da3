//! Messages, clients and server traits of the services in `api/proto/`.
//!
//! The node, the CLI and the console use these types directly. They implement serde's traits, so their field names are
//! also those of the `--json` output. The test `generated` writes the code.
//!
//! An enum field is an `i32`: read it with the method of the same name, and set it with `into()`.

#![allow(clippy::all, missing_docs, rustdoc::all, reason = "written by a generator")]

include!("wire/holdfast.admin.v1.rs");

/// Serializes an enum field, which is an `i32`, as the name of its value. An unknown number becomes the default value.
struct ByName<E>(std::marker::PhantomData<E>);

impl<E> ByName<E>
where
    E: TryFrom<i32> + Into<i32> + Default + serde::Serialize + serde::de::DeserializeOwned,
{
    fn serialize<S: serde::Serializer>(number: &i32, serializer: S) -> Result<S::Ok, S::Error> {
        let value = E::try_from(*number).unwrap_or_default();
        serde::Serialize::serialize(&value, serializer)
    }

    fn deserialize<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
        <E as serde::Deserialize<'de>>::deserialize(deserializer).map(Into::into)
    }
}

impl Health {
    /// Whether reads fail. `unreadable_blobs` leaves out reads that are too large for what is left of the budgets.
    pub fn has_unreadable_objects(&self) -> bool {
        let mut findings = self.assessment.iter().flat_map(|assessment| &assessment.findings);
        self.unreadable_blobs > 0 || findings.any(|finding| finding.code == "objects-unreadable")
    }

    pub fn has_single_replica(&self) -> bool {
        // Only a finished redundancy check shows whether there is an off-site copy.
        self.replication_factor == 1
            && self.survivable_backend_failures.is_some()
            && self.blobs_awaiting_offsite.is_none()
    }
}

impl StatusFinding {
    pub fn is_problem(&self) -> bool {
        self.severity != "note"
    }
}

impl Assessment {
    /// The findings that belong in `ClusterStatus::problems`.
    pub fn problems(&self) -> Vec<Problem> {
        let problems = self.findings.iter().filter(|finding| finding.is_problem());
        problems
            .map(|finding| Problem {
                node: finding.node.clone(),
                what: finding.what.clone(),
            })
            .collect()
    }
}

impl RequestTotal {
    pub fn named(kind: &str, name: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            name: name.to_owned(),
            ..Self::default()
        }
    }

    pub fn include(&mut self, other: &Self) {
        self.requests += other.requests;
        self.errors += other.errors;
        self.bytes += other.bytes;
        self.time_us += other.time_us;
    }
}

/// Omits the secret.
impl std::fmt::Debug for NewAccessKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewAccessKey")
            .field("access_key_id", &self.access_key_id)
            .finish_non_exhaustive()
    }
}

/// Omits the secret.
impl std::fmt::Debug for Invitation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Invitation").finish_non_exhaustive()
    }
}

/// Omits the secret.
impl std::fmt::Debug for RecoveryKit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecoveryKit").finish_non_exhaustive()
    }
}

/// Omits the secret.
impl std::fmt::Debug for ImportedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ImportedKey")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// Omits the token.
impl std::fmt::Debug for SiteInvitation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SiteInvitation").finish_non_exhaustive()
    }
}

/// Omits the token.
impl std::fmt::Debug for SitePairing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SitePairing").finish_non_exhaustive()
    }
}

/// Omits the URLs.
impl std::fmt::Debug for SetAlertsRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetAlertsRequest").finish_non_exhaustive()
    }
}

/// Omits the secret and the URL.
impl std::fmt::Debug for AddTargetRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AddTargetRequest").finish_non_exhaustive()
    }
}

/// Omits the values, which can hold a secret.
impl std::fmt::Debug for BackendEdit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackendEdit")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Omits the keys, which can hold a client secret.
impl std::fmt::Debug for SignOnChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SignOnChange")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Omits the settings, which can hold secrets.
impl std::fmt::Debug for RedundancyChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RedundancyChange")
            .field("without", &self.without)
            .finish_non_exhaustive()
    }
}

/// Omits the token.
impl std::fmt::Debug for IssuedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IssuedToken")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// Omits the settings, which can hold secrets.
impl std::fmt::Debug for ApplySettingsRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApplySettingsRequest")
            .field("seen", &self.seen)
            .finish_non_exhaustive()
    }
}
