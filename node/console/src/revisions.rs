//! Refuses a form that replaces a value without naming the revision that its page showed.

use crate::params::Params;
use crate::problem::Problem;

/// The actions that need no revision, separated by spaces. Any other needs one, so a new form cannot forget it.
const EXEMPT: &[&str] = &[
    // They store nothing.
    "exists plan-restore preview-lifecycle probe share-link temporary-credentials test-alerts",
    // They add or remove one item, and keep the others.
    "add-backend invite-node revoke-invitation create-bucket delete-bucket create-snapshot",
    "create-group create-user create-key delete-key create-own-key delete-own-key",
    "add-member remove-member create-named-policy",
    "create-named-key grant-named-key destroy-named-key cancel-key-destruction",
    // They name one of two states. If the other is no longer current, the form changes nothing.
    "cordon drain pause-job resume-job versioning legal-hold enable-named-key disable-named-key",
    "remove-alerts",
    // The first stores nothing. The others are refused unless the backend is empty, or removed.
    "preview-backends remove-backend forget-backend",
    // It removes whatever is public now.
    "bucket-private",
    // They start work, or act on objects.
    "run-job rotate-key rotate-bucket-key rotate-named-key restore-step empty-bucket abort-upload",
    "copy copy-selected move move-selected delete delete-folder delete-selected undelete restore",
];

pub(crate) fn require(action: &str, form: &Params) -> Result<(), Problem> {
    let mut exempt = EXEMPT.iter().flat_map(|names| names.split(' '));
    if form.get("seen").is_empty() && !exempt.any(|name| name == action) {
        return Err(Problem::invalid(
            "The form names no revision, so nothing was saved. Reload the page and try again.",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_needs_a_revision_unless_exempt() {
        for (action, fields, is_accepted) in [
            ("publish-website", "", false),
            ("unpublish-website", "", false),
            ("delete-user", "", false),
            ("enable-user", "", false),
            ("enable-key", "", false),
            ("log-level", "", false),
            ("a-new-form", "seen=", false),
            ("publish-website", "seen=00", true),
            ("create-user", "", true),
        ] {
            let form = Params::parse(fields.as_bytes()).unwrap_or_default();
            assert_eq!(require(action, &form).is_ok(), is_accepted, "{action}?{fields}");
        }
    }
}
