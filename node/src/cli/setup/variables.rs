//! Keeps the `${VAR}` references of a rejoining machine's file. The inviting node sends only expanded values.

use serde_json::Value;

/// Puts each reference of `own` in place of the received value, and returns the paths of those keys. A key that was not
/// received stays absent, and lists of different lengths are not paired: the cluster's keys have changed there.
pub(super) fn keep(own: &Value, received: &mut Value, path: &str) -> Vec<String> {
    let mut kept = Vec::new();
    match (own, received) {
        // A file may give a list of one item as a string.
        (Value::String(_), Value::Array(items)) if items.len() == 1 => return keep(own, &mut items[0], path),
        (Value::String(_), Value::Array(_)) => {}
        (Value::String(text), value) if text.replace("$$", "").contains("${") => {
            value.clone_from(own);
            kept.push(path.to_owned());
        }
        (Value::Object(_), Value::Object(keys)) => {
            for (name, value) in keys {
                kept.extend(keep(&own[name.as_str()], value, &format!("{path}.{name}")));
            }
        }
        (Value::Array(own), Value::Array(items)) if own.len() == items.len() => {
            for (index, item) in items.iter_mut().enumerate() {
                kept.extend(keep(&own[index], item, &format!("{path}[{index}]")));
            }
        }
        _ => {}
    }
    kept
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn references_replace_only_their_own_values() {
        let own = json!({
            "master_key": "${GONE}",
            "previous_keys": ["${OLD}"],
            "vault": {"token": "${TOKEN}", "key_name": "$${literal}"},
        });
        let section =
            |token: &str| json!({"previous_keys": ["b", "a"], "vault": {"token": token, "key_name": "new"}});
        let mut received = section("value");
        assert_eq!(
            keep(&own, &mut received, "encryption"),
            ["encryption.vault.token"]
        );
        assert_eq!(received, section("${TOKEN}"));
    }
}
