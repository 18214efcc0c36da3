//! Fingerprints of the admin logins in a node's own file. Status compares them, because a change on one node leaves the
//! old secret valid on the others.

use std::collections::BTreeMap;

use node_config::NodeConfig;
use node_crypto::{ClusterSecret, Purpose};

/// By configuration key. They are keyed, so that a report is of no use for guessing a password.
pub fn fingerprints(node: &NodeConfig, secret: &ClusterSecret) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut add = |key: &str, name: &str, password: &str| {
        let statement = format!("login {key} {} {name} {password}", name.len());
        let mac = secret.mac(Purpose::Fingerprints, statement.as_bytes());
        found.insert(key.to_owned(), hex::encode(&mac[..8]));
    };
    if node.console.enabled
        && let Some((name, password)) = &node.console.admin
    {
        add("ui.admin_secret", name.expose(), password.expose());
    }
    if let Some(token) = &node.admin_token {
        add("admin_api.token", "", token.expose());
    }
    found
}

#[cfg(test)]
mod tests {
    use node_config::Loader;
    use node_storage::testing::bytes;

    use super::*;

    #[test]
    fn a_fingerprint_depends_on_the_password_and_the_cluster() {
        let of = |password: &str, secret: &ClusterSecret| {
            let text = format!(
                "backends: [{{name: disk, path: /srv}}]\n\
                 ui: {{enabled: true, admin_key: admin, admin_secret: a-long-enough-{password}}}"
            );
            let config = Loader::new().text("test", &text).load().unwrap().config;
            fingerprints(&config.node, secret)
                .remove("ui.admin_secret")
                .unwrap()
        };
        let [ours, theirs] =
            [1, 2].map(|seed| ClusterSecret::new(bytes(seed, 32).as_ref().try_into().unwrap()).unwrap());
        assert_eq!(of("one", &ours), of("one", &ours));
        assert_ne!(of("one", &ours), of("two", &ours));
        assert_ne!(of("one", &ours), of("one", &theirs));
    }
}
