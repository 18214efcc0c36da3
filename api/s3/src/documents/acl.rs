//! Access control lists: documents, canned ACLs and grant headers. A user's id is the user's name.

use raft_types::records::{AclGrant, AclPermission, BucketDocumentKind, Grantee};
use serde::{Deserialize, Serialize};

use super::{BucketDocuments, Invalid, invalid, xml};
use crate::code::ErrorCode;

/// The stored form of a bucket ACL that was put without grants. It gives the same access as the private ACL, which is not stored.
pub(crate) const EMPTY_ACL: &str = "<AccessControlPolicy><AccessControlList/></AccessControlPolicy>";

const MAX_GRANTS: usize = 100;
const ALL_USERS: &str = "http://acs.amazonaws.com/groups/global/AllUsers";
const AUTHENTICATED_USERS: &str = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers";
const PERMISSIONS: [(AclPermission, &str); 5] = [
    (AclPermission::Read, "READ"),
    (AclPermission::Write, "WRITE"),
    (AclPermission::ReadAcp, "READ_ACP"),
    (AclPermission::WriteAcp, "WRITE_ACP"),
    (AclPermission::FullControl, "FULL_CONTROL"),
];
const OWNER: AclGrant = AclGrant {
    grantee: Grantee::Owner,
    permission: AclPermission::FullControl,
};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Document {
    owner: Option<Party>,
    #[serde(default)]
    access_control_list: List,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct List {
    #[serde(default)]
    grant: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Entry {
    grantee: Party,
    permission: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Party {
    #[serde(
        rename = "@xmlns:xsi",
        skip_serializing_if = "Option::is_none",
        skip_deserializing
    )]
    namespace: Option<&'static str>,
    #[serde(
        rename = "@xsi:type",
        skip_serializing_if = "Option::is_none",
        skip_deserializing
    )]
    kind: Option<&'static str>,
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(rename = "DisplayName", skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(rename = "URI", skip_serializing_if = "Option::is_none")]
    uri: Option<String>,
}

fn grantee(id: Option<&str>, uri: Option<&str>) -> Result<Grantee, Invalid> {
    match (id, uri) {
        (Some(user), _) => Ok(Grantee::User(user.to_owned())),
        (_, Some(ALL_USERS)) => Ok(Grantee::AllUsers),
        (_, Some(AUTHENTICATED_USERS)) => Ok(Grantee::AuthenticatedUsers),
        (_, Some(_)) => invalid(
            ErrorCode::InvalidArgument,
            "The only groups are AllUsers and AuthenticatedUsers.",
        ),
        _ => invalid(
            ErrorCode::UnresolvableGrant,
            "Users have no email address. Give the user's name as the ID.",
        ),
    }
}

/// A grantee as in a grant header, without quotes. `None` for the bucket's owner.
pub(crate) fn grantee_text(grantee: &Grantee) -> Option<String> {
    match grantee {
        Grantee::Owner => None,
        Grantee::User(name) => Some(format!("id={name}")),
        Grantee::AllUsers => Some(format!("uri={ALL_USERS}")),
        Grantee::AuthenticatedUsers => Some(format!("uri={AUTHENTICATED_USERS}")),
    }
}

/// Parses an `AccessControlPolicy`.
///
/// # Errors
/// It is malformed or has too many grants.
pub(crate) fn parse_acl(text: &str) -> Result<Vec<AclGrant>, Invalid> {
    let entries = xml::parse::<Document>(text, "AccessControlPolicy")?
        .access_control_list
        .grant;
    if entries.len() > MAX_GRANTS {
        return xml::malformed(format_args!("there are more than {MAX_GRANTS} grants"));
    }
    let grant = |Entry {
                     grantee: party,
                     permission,
                 }| match PERMISSIONS.iter().find(|(_, name)| *name == permission) {
        Some(&(permission, _)) => Ok(AclGrant {
            grantee: grantee(party.id.as_deref(), party.uri.as_deref())?,
            permission,
        }),
        None => xml::malformed("unknown Permission"),
    };
    entries.into_iter().map(grant).collect()
}

/// The grants of `x-amz-acl`.
///
/// # Errors
/// The name is unknown.
pub fn canned_acl(name: &str) -> Result<Vec<AclGrant>, Invalid> {
    let grant = |grantee, permission| AclGrant { grantee, permission };
    Ok(match name {
        "private" | "bucket-owner-read" | "bucket-owner-full-control" => Vec::new(),
        "public-read" => vec![grant(Grantee::AllUsers, AclPermission::Read), OWNER],
        "public-read-write" => vec![
            grant(Grantee::AllUsers, AclPermission::Read),
            grant(Grantee::AllUsers, AclPermission::Write),
            OWNER,
        ],
        "authenticated-read" => vec![grant(Grantee::AuthenticatedUsers, AclPermission::Read), OWNER],
        _ => {
            let known = "private, public-read, public-read-write, authenticated-read, bucket-owner-read or bucket-owner-full-control";
            return invalid(ErrorCode::InvalidArgument, format!("x-amz-acl must be {known}."));
        }
    })
}

/// The grants of an `x-amz-grant-*` header, such as `id="alice", uri="…"`.
///
/// # Errors
/// A grantee is invalid, or there are too many.
pub(crate) fn grant_header(value: &str, permission: AclPermission) -> Result<Vec<AclGrant>, Invalid> {
    if value.split(',').count() > MAX_GRANTS / PERMISSIONS.len() {
        return invalid(
            ErrorCode::InvalidArgument,
            "A grant header may name at most 20 grantees.",
        );
    }
    let grant = |item: &str| {
        let (kind, name) = item.split_once('=').unwrap_or_default();
        let of = |wanted: &str| {
            kind.trim()
                .eq_ignore_ascii_case(wanted)
                .then(|| name.trim().trim_matches('"'))
        };
        Ok(AclGrant {
            grantee: grantee(of("id"), of("uri"))?,
            permission,
        })
    };
    value.split(',').map(grant).collect()
}

/// The `AccessControlPolicy` of these grants. Without any, it is the private ACL.
pub fn acl_document(owner: &str, grants: &[AclGrant]) -> String {
    if grants.is_empty() {
        write_acl(owner, &[OWNER])
    } else {
        write_acl(owner, grants)
    }
}

/// The response to GetBucketAcl.
pub(crate) fn bucket_acl_document(owner: &str, documents: &BucketDocuments) -> String {
    if documents.uses_acls() && documents.text(BucketDocumentKind::Acl) == Some(EMPTY_ACL) {
        write_acl(owner, &[])
    } else {
        acl_document(owner, &documents.grants)
    }
}

fn write_acl(owner: &str, grants: &[AclGrant]) -> String {
    let user = |name: &str| Party {
        id: Some(name.to_owned()),
        name: Some(name.to_owned()),
        ..Party::default()
    };
    let group = |uri: &str| Party {
        uri: Some(uri.to_owned()),
        ..Party::default()
    };
    let entry = |grant: &AclGrant| {
        let (kind, party) = match &grant.grantee {
            Grantee::Owner => ("CanonicalUser", user(owner)),
            Grantee::User(name) => ("CanonicalUser", user(name)),
            Grantee::AllUsers => ("Group", group(ALL_USERS)),
            Grantee::AuthenticatedUsers => ("Group", group(AUTHENTICATED_USERS)),
        };
        Entry {
            grantee: Party {
                namespace: Some("http://www.w3.org/2001/XMLSchema-instance"),
                kind: Some(kind),
                ..party
            },
            permission: PERMISSIONS
                .iter()
                .filter(|(known, _)| *known == grant.permission)
                .map(|(_, name)| *name)
                .collect(),
        }
    };
    let grant = grants.iter().map(entry).collect();
    xml::write(
        "AccessControlPolicy",
        &Document {
            owner: Some(user(owner)),
            access_control_list: List { grant },
        },
    )
}
