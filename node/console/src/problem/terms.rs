//! Translates the messages of other layers, which name config keys, XML elements and admin calls.
//!
//! Those names are right for S3 clients and the command line, but the console's user has never seen them.

use node_admin::base::roles::AdminCall;

/// Refusals of one form field: the phrase that starts the refusal, the field, and the phrase's replacement.
#[rustfmt::skip]
const REFUSALS: [(&str, &str, &str); 15] = [
    ("Date must be an ISO 8601 time at midnight UTC.", "date", "enter a date such as 2030-01-31."),
    ("A rule needs at least one action.", "days", "enter a number of days here or in another field. The rule does nothing yet."),
    ("A rule's ID must be unique and have", "id", "choose a name that no other rule has, with"),
    ("ExposeHeader must be the name of a header.", "exposed", "enter one header name per line, such as ETag."),
    ("The IndexDocument needs a Suffix", "index", "enter a file name"),
    ("The ErrorDocument needs a Key", "error", "enter a path"),
    ("alerts.url is required; give", "url", "enter"),
    ("alerts.url: is required; give", "url", "enter"),
    ("alerts.url: ", "url", ""),
    ("alerts.format: ", "format", ""),
    ("alerts.heartbeat_url: ", "heartbeat", ""),
    ("--expires must be", "lifetime", "enter a time"),
    ("name either a user or a bucket", "user", "enter either a user or a bucket."),
    ("to confirm the destruction, repeat", "confirm", "type"),
    ("--until must be at least a second after --at or the snapshot", "time", "choose a time before the end of this change."),
];

/// Phrases and their replacements.
#[rustfmt::skip]
const PHRASES: [(&str, &str); 11] = [
    ("raise the bucket's quota_bytes", "have an admin raise the quota on the bucket's Properties page"),
    ("raise their quota_bytes", "raise their quotas"),
    ("lower its quota_bytes", "lower its quota"),
    ("the backends' max_object_size", "the backends' limit on the size of an object"),
    ("AllowedOrigin and AllowedHeader may have at most one wildcard", "An origin or a request header may have at most one *"),
    ("storage class STANDARD would have too few backends or failure domains; first add a backend to the class, or change it with \
      `holdfast admin classes set`", "objects would have too few backends or failure domains; first add one, or click “Choose backends”"),
    ("add one, or lower replication.factor", "add another backend first, or lower the factor in the cluster settings"),
    // In findings of the status.
    ("raise the bucket's `quota_bytes`", "raise its quota"),
    // In warnings.
    ("stays for garbage.min_age", "stays for the waiting time"),
    ("alerts.url: ", "The webhook URL "),
    ("alerts.heartbeat_url: ", "The heartbeat URL "),
];

/// What follows the name of a call in the refusal of a permission.
const AFTER_CALL: [&str; 2] = [" requires the role ", " can destroy history"];

/// The form field that a message is about, and the reason in the form's terms.
pub(super) fn refused_field(message: &str) -> Option<(&'static str, String)> {
    REFUSALS.iter().find_map(|(phrase, field, replacement)| {
        let (_, rest) = message.split_once(phrase)?;
        let rest = rest.lines().next().unwrap_or_default();
        Some((*field, format!("{replacement}{rest}")))
    })
}

/// The message in the console's terms.
pub(crate) fn translate(message: &str) -> String {
    let mut message = message.to_owned();
    for (phrase, replacement) in PHRASES {
        message = message.replace(phrase, replacement);
    }
    for phrase in AFTER_CALL {
        if let Some((before, _)) = message.split_once(phrase)
            && let Some(call) = before.rsplit(' ').next()
            && AdminCall::named(call).is_some()
        {
            message = message.replace(&format!("{call}{phrase}"), &format!("this{phrase}"));
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use api_admin::AdminRole;
    use api_s3::documents::website::Website;
    use api_s3::documents::{Cors, CorsFields, Lifecycle, LifecycleFields, RuleEdit};
    use node_admin::base::roles::Refusal;

    use crate::problem::Problem;

    fn shown(error: impl ToString) -> String {
        Problem::invalid(error).message
    }

    fn lifecycle(stored: &str, edit: impl FnOnce(&mut LifecycleFields)) -> Result<String, String> {
        let mut rule = LifecycleFields {
            id: "rule".to_owned(),
            days: Some(1),
            ..LifecycleFields::default()
        };
        edit(&mut rule);
        Lifecycle::edited(stored, &RuleEdit::Add(rule)).map_err(shown)
    }

    #[test]
    fn lifecycle_refusals_name_the_field() {
        let stored = lifecycle("", |_| ()).unwrap();
        for (refused, start) in [
            (
                lifecycle("", |rule| rule.days = None),
                "Invalid days: enter a number",
            ),
            (
                lifecycle("", |rule| rule.date = Some("soon".to_owned())),
                "Invalid date: enter",
            ),
            (lifecycle(&stored, |_| ()), "Invalid id: choose a name"),
        ] {
            let message = refused.unwrap_err();
            assert!(message.starts_with(start), "{message}");
        }
    }

    #[test]
    fn website_refusals_name_the_field() {
        let long = "a".repeat(1025);
        let refusal = |index, error| shown(Website::default().with_documents(index, error).unwrap_err());
        assert_eq!(
            refusal("a/b", None),
            "Invalid index: enter a file name of 1 to 1024 bytes without a slash, such as index.html."
        );
        assert!(refusal("a", Some(&long)).starts_with("Invalid error: enter a path of"));
    }

    #[test]
    fn cors_refusals_name_no_element() {
        let refusal = |origin: &str, exposed: &str| {
            let rule = CorsFields {
                origins: vec![origin.to_owned()],
                methods: vec!["GET".to_owned()],
                exposed: vec![exposed.to_owned()],
                ..CorsFields::default()
            };
            shown(Cors::edited("", &RuleEdit::Add(rule)).unwrap_err())
        };
        assert!(refusal("**", "ETag").starts_with("An origin or a request header"));
        assert!(refusal("*", "a b").starts_with("Invalid exposed:"));
    }

    #[test]
    fn refusals_name_no_call() {
        let role = Refusal::Role {
            needed: AdminRole::Operator,
            granted: Some(AdminRole::Viewer),
        };
        assert_eq!(
            shown(role.explain("ExplainAccess")),
            "This requires the role operator, and you have the role viewer"
        );
        assert!(shown(Refusal::KeyWhileProtected.explain("AddBackend")).contains("and this can destroy"));
        assert!(shown(role.explain("removing a backend")).starts_with("Removing a backend requires"));
    }
}
