//! The statements of the settings that a recovery kit is compared with.

use super::statement::{Statement, statement};
use crate::schema::tree::{Section, Value};

/// A restore reads the backends whatever their limits and prices are.
const BACKEND_LIMITS: [&str; 9] = [
    "quota_bytes",
    "api_request_limit",
    "egress_byte_limit",
    "ingress_byte_limit",
    "request_limits",
    "unmetered",
    "billing_day",
    "billing_timezone",
    "price",
];
const IGNORED_SECTIONS: [&str; 3] = ["alerts", "cache", "cost"];

/// One value for each selection of the settings. None covers limits, prices, alerts or the read cache.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KitSelections<T> {
    /// Everything else, which is what release 0.7.0 compares.
    pub all: T,
    /// Without the keys of storage classes.
    pub without_classes: T,
    /// Without `notifications` and the targets that receive events.
    pub without_events: T,
    /// Without both.
    pub essential: T,
}

impl<T> KitSelections<T> {
    pub(crate) fn map<U>(&self, convert: impl Fn(&T) -> U) -> KitSelections<U> {
        KitSelections {
            all: convert(&self.all),
            without_classes: convert(&self.without_classes),
            without_events: convert(&self.without_events),
            essential: convert(&self.essential),
        }
    }
}

/// A selection has the statement that the settings would have if its omitted keys had never been given.
pub(crate) fn statements(root: &Section) -> KitSelections<Statement> {
    let mut all = root.clone();
    all.values.retain(|name, _| !IGNORED_SECTIONS.contains(name));
    remove_from_items(&mut all, "backends", &BACKEND_LIMITS);
    let without_events = without_events(all.clone());
    KitSelections {
        all: statement(&all),
        without_classes: statement(&without_classes(all)),
        without_events: statement(&without_events),
        essential: statement(&without_classes(without_events)),
    }
}

fn without_classes(mut root: Section) -> Section {
    root.values.remove("storage_classes");
    root.values.remove("default_storage_class");
    remove_from_items(&mut root, "buckets", &["storage_class"]);
    root
}

fn without_events(mut root: Section) -> Section {
    root.values.remove("notifications");
    let Some((Value::Sections(mut targets), origin)) = root.values.remove("targets") else {
        return root;
    };
    // The remaining targets move up in the list, and a statement has each key's path.
    let paths: Vec<_> = targets.iter().map(|target| target.path.clone()).collect();
    targets.retain(|target| matches!(target.value("type"), Some(Value::Choice("s3"))));
    for (target, path) in targets.iter_mut().zip(&paths) {
        let former = target.path.clone();
        move_section(target, &former, path);
    }
    if !targets.is_empty() {
        root.values.insert("targets", (Value::Sections(targets), origin));
    }
    root
}

fn move_section(section: &mut Section, from: &str, to: &str) {
    section.path = section.path.replacen(from, to, 1);
    for (value, _) in section.values.values_mut() {
        if let Value::Sections(items) = value {
            for item in items {
                move_section(item, from, to);
            }
        }
    }
}

fn remove_from_items(root: &mut Section, list: &str, keys: &[&str]) {
    if let Some((Value::Sections(items), _)) = root.values.get_mut(list) {
        for item in items {
            item.values.retain(|name, _| !keys.contains(name));
        }
    }
}
