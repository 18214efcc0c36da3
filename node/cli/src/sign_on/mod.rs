//! `holdfast admin access issuers` and `roles`.

mod issuers;
mod roles;

use api_admin::proto::{SignOnChange, SignOnName};
pub(crate) use issuers::IssuersCommand;
pub(crate) use roles::RolesCommand;
use serde_json::{Map, Value as Json, json};

use crate::AdminError;

fn named(name: String) -> SignOnName {
    SignOnName { name }
}

/// The request that sets the configuration keys in `options` that are not null, and removes those in `unset`.
fn change(name: String, options: Json, unset: &[String]) -> Result<SignOnChange, AdminError> {
    let mut keys: Map<String, Json> = serde_json::from_value(options)?;
    keys.retain(|_, value| !value.is_null());
    if unset.iter().any(|key| keys.contains_key(key)) {
        return Err(AdminError::Usage(
            "--unset names a key that another option sets; omit one of them",
        ));
    }
    keys.extend(unset.iter().map(|key| (key.clone(), Json::Null)));
    let request = SignOnChange {
        name,
        keys: Json::Object(keys).to_string(),
    };
    Ok(request)
}

fn set_disabled(name: String, disabled: bool) -> Result<SignOnChange, AdminError> {
    change(name, json!({"disabled": disabled}), &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unset_removes_a_key() {
        let unset = ["scopes".to_owned()];
        let request = change(String::new(), json!({"actions": null}), &unset).unwrap();
        assert_eq!(request.keys, r#"{"scopes":null}"#);
        assert!(change(String::new(), json!({"scopes": ["a"]}), &unset).is_err());
    }
}
