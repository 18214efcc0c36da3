//! The console's words for command-line flags.

/// Replaces the flags in an admin service's message with the labels of the form's fields.
pub(super) fn for_flags(message: &str) -> String {
    let mut message = message.to_owned();
    for (flag, label) in [
        ("--as NEWNAME", "“New name”"),
        ("out --as", "out “New name”"),
        ("add --partial", "check “Accept a partial result”"),
        (
            "out --remove-new",
            "out “Also delete objects that did not exist then”",
        ),
        (
            "undelete with --bucket-only",
            "restore with “Only the empty bucket”",
        ),
    ] {
        message = message.replace(flag, label);
    }
    message
}
