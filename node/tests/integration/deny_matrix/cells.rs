//! The cells of a case, and their Deny statements.

use api_s3::documents::{ConditionKey as Key, Permission};
use serde_json::{Value, json};

use super::server::{CLIENT_AGENT, REFERER, SETUP_AGENT, SIGNATURE_AGE};
use super::table::{Case, Entry, Table};

/// An operator and its value.
type Condition = (&'static str, String);

/// A permission and a key, with a condition that the request meets and one that it does not.
#[derive(Debug)]
pub(super) struct Cell {
    pub(super) permission: Permission,
    pub(super) key: Key,
    matching: Condition,
    other: Condition,
}

impl Cell {
    pub(super) fn has_value(&self) -> bool {
        self.matching.0 != "Null"
    }

    fn key_name(&self) -> String {
        self.key.name().replace('/', "/team")
    }
}

/// Ordered by permission.
pub(super) fn of(table: &Table, case: &Case) -> Vec<Cell> {
    let mut cells = Vec::new();
    for permission in case.row.permissions() {
        for &key in Key::ALL.iter().filter(|key| key.is_known_for(permission)) {
            let conditions = on_client(case, key).or_else(|| on_operation(table, case, key));
            cells.extend(conditions.map(|[matching, other]| Cell {
                permission,
                key,
                matching,
                other,
            }));
        }
    }
    cells
}

fn pair(operator: &'static str, matching: &str, other: &str) -> [Condition; 2] {
    [(operator, matching.to_owned()), (operator, other.to_owned())]
}

fn equals(value: &str) -> [Condition; 2] {
    ["StringEquals", "StringNotEquals"].map(|operator| (operator, value.to_owned()))
}

fn on_client(case: &Case, key: Key) -> Option<[Condition; 2]> {
    const HOUR_MS: &str = "3600000";
    Some(match (key, case.entry) {
        (Key::UserId | Key::UserName | Key::AuthType | Key::SignatureAge, Entry::Website) => return None,
        (Key::CurrentTime, _) => pair("DateGreaterThan", "2020-01-01T00:00:00Z", "2200-01-01T00:00:00Z"),
        (Key::EpochTime, _) => pair("NumericGreaterThan", "1600000000", "7000000000"),
        (Key::Referer, _) => equals(REFERER),
        (Key::SecureTransport, _) => pair("Bool", "true", "false"),
        (Key::SourceIp, _) => pair("IpAddress", "127.0.0.0/8", "192.0.2.0/24"),
        (Key::UserAgent, _) => equals(CLIENT_AGENT),
        (Key::UserId | Key::UserName, _) => equals(&case.caller.user),
        (Key::AuthType, Entry::Signed | Entry::SignedV2 | Entry::Console) => equals("REST-HEADER"),
        (Key::AuthType, Entry::Presigned | Entry::ShareLink) => equals("REST-QUERY-STRING"),
        (Key::AuthType, Entry::SmallForm | Entry::MultipartForm) => equals("POST"),
        (Key::SignatureAge, Entry::Console) => pair("NumericGreaterThanEquals", "0", "1"),
        (Key::SignatureAge, Entry::ShareLink) => pair("NumericGreaterThanEquals", "1", HOUR_MS),
        (Key::SignatureAge, _) => pair(
            "NumericGreaterThanEquals",
            &SIGNATURE_AGE.as_millis().to_string(),
            HOUR_MS,
        ),
        (Key::TlsVersion, Entry::Presigned) => pair("NumericEquals", "1.2", "1.3"),
        (Key::TlsVersion, _) => pair("NumericEquals", "1.3", "1.2"),
        _ => return None,
    })
}

fn on_operation(table: &Table, case: &Case, key: Key) -> Option<[Condition; 2]> {
    let name = format!("{key:?}");
    let others = table.keys.get(&name)?;
    let Some(value) = case.row.facts.get(&name) else {
        return (!case.row.decided_earlier.contains(&name)).then(|| pair("Null", "true", "false"));
    };
    Some(match others.iter().find(|other| *other != value) {
        Some(other) if other.parse::<u32>().is_ok() => pair("NumericEquals", value, other),
        Some(other) => pair("StringEquals", value, other),
        None => equals(value),
    })
}

/// A Deny that spares the requests that prepare and inspect the bucket.
pub(super) fn deny(actions: &[&str]) -> Value {
    json!({
        "Effect": "Deny",
        "Principal": "*",
        "Action": actions,
        "Resource": "*",
        "Condition": {"StringNotLike": {"aws:UserAgent": SETUP_AGENT}},
    })
}

/// One statement, which applies only if every matching condition holds. The cells share their permission.
pub(super) fn deny_matching(cells: &[Cell]) -> Value {
    let mut statement = deny(&[cells[0].permission.name()]);
    for cell in cells {
        let (operator, value) = &cell.matching;
        statement["Condition"][*operator][cell.key_name()] = json!(value);
    }
    statement
}

/// One statement for each key, so a request passes only if none of the other conditions holds.
pub(super) fn deny_others(cells: &[Cell]) -> Vec<Value> {
    let mut statements = Vec::new();
    for &key in Key::ALL {
        let of_key: Vec<_> = cells.iter().filter(|cell| cell.key == key).collect();
        let Some(first) = of_key.first() else { continue };
        let actions: Vec<_> = of_key.iter().map(|cell| cell.permission.name()).collect();
        let mut statement = deny(&actions);
        let (operator, value) = &first.other;
        statement["Condition"][*operator][first.key_name()] = json!(value);
        statements.push(statement);
    }
    statements
}
