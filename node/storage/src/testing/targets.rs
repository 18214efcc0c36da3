//! Targets that every bucket may use.

use std::collections::BTreeMap;
use std::sync::Arc;

use node_backend::plain::PlainStore;
use node_backend::s3::{AccessKey, S3Options};
use node_common::Webhook;
use node_common::targets::{Access, Grant, S3Target, Target, TargetKind};

use super::{DEADLINE, World};

impl World {
    pub fn add_webhook_target(&self, name: &str, url: &str) {
        let webhook = Webhook {
            name: name.to_owned(),
            url: url.parse().unwrap(),
            events: Vec::new(),
            prefix: String::new(),
            secret: None,
            timeout: DEADLINE,
            max_retries: None,
        };
        self.add_target(name, TargetKind::Webhook(Box::new(webhook), Access::default()));
    }

    /// `store` stands for each of its buckets.
    pub fn add_s3_target(&self, name: &str, store: Arc<dyn PlainStore>) {
        self.gateway.targets.fakes.lock().insert(name.to_owned(), store);
        let target = S3Target {
            options: S3Options::of_account("http://target.invalid".parse().unwrap()),
            key: AccessKey::new("id", "secret"),
            reserved: BTreeMap::new(),
        };
        self.add_target(name, TargetKind::S3(Box::new(target)));
    }

    fn add_target(&self, name: &str, kind: TargetKind) {
        let grant = Grant {
            bucket: Some("*".to_owned()),
            ..Grant::default()
        };
        self.change_policy(|policy| {
            policy.targets.retain(|target| target.name != name);
            policy.targets.push(Target {
                name: name.to_owned(),
                kind,
                grants: vec![grant],
                timeout: DEADLINE,
            });
        });
    }
}
