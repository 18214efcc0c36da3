//! Schema of `oidc`: identity providers and roles.

use std::path::PathBuf;
use std::time::Duration;

use raft_types::records::AdminRole;

use super::{ANY_SIZE, Form, hours, key, seconds};
use crate::Secret;
use crate::schema::field::{FieldType, List};

section! {
    struct OidcKeys {
        /// The identity providers whose tokens are trusted; at most 16.
        issuers: List<IssuerKeys> = key(Form::Sections(IssuerKeys::KEYS)).live();
        /// The rights of their tokens; at most 256 roles. A token that matches no role has no access.
        roles: List<RoleKeys> = key(Form::Sections(RoleKeys::KEYS)).live();
    }
}

section! {
    struct IssuerKeys {
        /// Its name in roles and logs: 1 to 64 letters, digits, dots, hyphens and underscores.
        name: String = key(Form::Text).required();
        /// Its name on the login page. Defaults to `name`.
        display_name: Option<String> = key(Form::Text);
        /// The exact `iss` claim of its tokens. Must use HTTPS, except on a loopback address.
        url: String = key(Form::Text).required();
        /// STS accepts a token whose `aud` claim has one of these. Defaults to `client_id`.
        audiences: Option<Vec<String>> = key(Form::Texts);
        /// The console's client ID. Without one, the login page does not offer this issuer.
        client_id: Option<String> = key(Form::Text);
        /// The console's client secret. Omit it for a public client.
        client_secret: Option<Secret> = key(Form::Secret);
        /// The console's public URL followed by `/callback`. Defaults to the host that the browser has opened.
        redirect_url: Option<String> = key(Form::Text);
        /// The scopes that the console requests in addition to `openid`.
        scopes: Option<Vec<String>> = key(Form::Texts);
        /// The URL of its key set. Defaults to the one in its discovery document.
        jwks_url: Option<String> = key(Form::Url);
        /// The URL at which the nodes reach it, if that is not `url`. Browsers are still sent to `url`.
        internal_url: Option<String> = key(Form::Url);
        /// A PEM file with the CA of its certificate. Must exist on every node.
        ca_file: Option<PathBuf> = key(Form::Path);
        /// Reject its tokens, and end the sessions of its roles.
        disabled: bool = key(Form::Flag).default("false");
    }
}

section! {
    struct RoleKeys {
        /// Its name, which ends its ARN: 1 to 64 letters, digits, dots, hyphens and underscores.
        name: String = key(Form::Text).required();
        /// The name of the issuer whose tokens can assume it.
        issuer: String = key(Form::Text).required();
        /// From 1 to 16 conditions, all of which a token must meet. Changing them ends the role's sessions.
        conditions: List<ConditionKeys> = key(Form::Sections(ConditionKeys::KEYS)).required();
        /// Buckets that a session can access, regardless of their owner; `*` means all buckets.
        allowed_buckets: Option<Vec<String>> = key(Form::Texts);
        /// The groups whose grants and policies its sessions have.
        groups: Option<Vec<String>> = key(Form::Texts);
        /// Whether a session can create buckets.
        create_buckets: bool = key(Form::Flag).default("false");
        /// The only actions that the role allows: `read`, `write`, `delete` or `list`. Defaults to all.
        actions: Option<Vec<String>> = key(Form::Texts).filter();
        /// Confines the role to at most 20 places, each `BUCKET` or `BUCKET/PREFIX`. A scope grants no access.
        scopes: Option<Vec<String>> = key(Form::Texts).filter();
        /// Its admin role. Cannot be combined with `actions` or `scopes`.
        admin_role: Option<AdminRole> = key(Form::Choice(AdminRole::WORDS));
        /// Requests per second on each node, shared by all its sessions; 0 means no limit.
        request_rate: Option<u32> = key(Form::Count(0, 1_000_000));
        /// The total size of the buckets that each of its subjects owns; 0 means no limit.
        quota_bytes: Option<u64> = key(ANY_SIZE);
        /// The maximum length of a new session.
        max_session: Duration = key(Form::Time(seconds(900), hours(12))).default("1h");
        /// Refuse new sessions, and end the current ones.
        disabled: bool = key(Form::Flag).default("false");
    }
}

section! {
    struct ConditionKeys {
        /// The name of a claim, or a JSON pointer to a nested one, such as `/realm_access/roles`.
        claim: String = key(Form::Text).required();
        /// From 1 to 64 values. The claim, or an item of it, must equal one. A final `*` matches any suffix.
        values: Vec<String> = key(Form::Texts).required();
    }
}
