//! Names the right command when a user guesses one that does not exist, or uses a removed spelling.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory};

use super::Arguments;

/// The last word that was understood, the guesses that may follow it, and the tip.
pub(super) const HINTS: &[(&str, &[&str], &str)] = &[
    (
        "admin",
        &["config", "configure"],
        "use `holdfast admin cluster settings show`, or `holdfast admin cluster settings edit`",
    ),
    ("admin", &["backup"], "use `holdfast admin backups create`"),
    ("admin", &["class"], "use `holdfast admin classes`"),
    ("admin", &["repair"], "use `holdfast admin jobs run repair`"),
    ("admin", &["scrub"], "use `holdfast admin jobs run scrub`"),
    (
        "admin",
        &["restore"],
        "use `holdfast admin undelete` for objects, or `holdfast restore` for a lost cluster",
    ),
    ("admin", &["start"], "use `holdfast serve` to run a node"),
    (
        "admin",
        &["ls"],
        "use `holdfast admin buckets list`, or list objects with an S3 client: `aws s3 ls s3://NAME`",
    ),
    (
        "admin",
        &["mb"],
        "create buckets with an S3 client: `aws s3 mb s3://NAME`",
    ),
    (
        "admin",
        &["logs"],
        "a node logs to standard error; under systemd, use `sudo journalctl -u holdfast`",
    ),
    ("cluster", &["status"], "use `holdfast status`"),
    ("disks", &["list"], "use `holdfast admin backends list`"),
    ("jobs", &["list"], "use `holdfast admin jobs`"),
    (
        "backups",
        &["restore"],
        "use `holdfast restore`, on a stopped node",
    ),
    ("backends", &["cost"], "use `holdfast admin backends usage`"),
    ("backends", &["create"], "use `holdfast admin backends add`"),
    (
        "backends",
        &["quota", "budget", "edit", "update"],
        "use `holdfast admin backends set`",
    ),
    (
        "buckets",
        &["create", "add"],
        "create buckets with an S3 client: `aws s3 mb s3://NAME`",
    ),
    (
        "buckets",
        &["delete", "remove"],
        "delete buckets with an S3 client: `aws s3 rb s3://NAME`",
    ),
    (
        "buckets",
        &["quota"],
        "run `holdfast admin cluster settings edit`, and set `quota_bytes` in the bucket's entry under `buckets`",
    ),
    (
        "keys",
        &["create", "add"],
        "use `holdfast admin access access-keys create` for an S3 access key, or `holdfast admin keys named create` \
         for an SSE-KMS key",
    ),
    ("access", &["keys"], "use `holdfast admin access access-keys`"),
    (
        "access-keys",
        &["add"],
        "use `holdfast admin access access-keys create`",
    ),
    ("users", &["add"], "use `holdfast admin access users create`"),
    ("users", &["remove"], "use `holdfast admin access users delete`"),
    ("roles", &["create"], "use `holdfast admin access roles add`"),
    ("issuers", &["create"], "use `holdfast admin access issuers add`"),
    ("disks", &["create"], "use `holdfast admin backends disks add`"),
    (
        "targets",
        &["create"],
        "use `holdfast admin cluster settings targets add`",
    ),
    ("nodes", &["add"], "use `holdfast admin cluster nodes invite`"),
];

/// A command, an option that it does not have, and the option to use.
const OPTION_HINTS: &[(&str, &str, &str)] = &[
    ("token", "--lifetime", "--ttl"),
    ("roles", "--bucket", "--buckets"),
    ("roles", "--action", "--allow"),
];

/// If a tip applies to the unknown command or option in `line`, it replaces clap's list of similar names.
pub(super) fn with_tip(mut error: clap::Error, line: &[OsString]) -> clap::Error {
    let unknown = |kind| match error.get(kind) {
        Some(ContextValue::String(name)) => Some(name.as_str()),
        _ => None,
    };
    let tip = match error.kind() {
        ErrorKind::InvalidSubcommand => {
            unknown(ContextKind::InvalidSubcommand).and_then(|guess| tip(guess, line))
        }
        ErrorKind::UnknownArgument => {
            unknown(ContextKind::InvalidArg).and_then(|option| option_tip(option, line))
        }
        _ => None,
    };
    if let Some(tip) = tip {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

fn option_tip(option: &str, line: &[OsString]) -> Option<String> {
    let (command, _, right) = OPTION_HINTS.iter().find(|(_, wrong, _)| *wrong == option)?;
    let parser = Arguments::command().ignore_errors(true);
    let matches = parser.try_get_matches_from(line).ok()?;
    let mut understood = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    understood
        .any(|(name, _)| name == *command)
        .then(|| format!("use `{right}`"))
}

fn tip(guess: &str, line: &[OsString]) -> Option<String> {
    let mut parser = Arguments::command().ignore_errors(true);
    let matches = parser.try_get_matches_from_mut(line).ok()?;
    let understood = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    if let Some((parent, _)) = understood.last() {
        return listed_tip(parent, guess);
    }
    // The first word is unknown, so `admin` may be missing before it.
    let admin = parser.find_subcommand("admin")?;
    let Some(mut path) = path_to(admin, guess) else {
        return listed_tip("admin", guess);
    };
    // Repeat the subcommands that follow, but no argument: it may be a secret.
    let mut command = admin.find_subcommand(guess)?;
    for word in line.iter().skip(2) {
        let Some(inner) = command.find_subcommand(word) else {
            break;
        };
        path = format!("{path} {}", inner.get_name());
        command = inner;
    }
    Some(format!("use `holdfast admin {path}`"))
}

fn listed_tip(parent: &str, guess: &str) -> Option<String> {
    let hint = HINTS
        .iter()
        .find(|(name, guesses, _)| *name == parent && guesses.contains(&guess));
    hint.map(|(.., tip)| (*tip).to_owned())
}

/// How the help spells a command of `admin`. It lists the hidden ones within a group.
fn path_to(admin: &Command, name: &str) -> Option<String> {
    let command = admin.find_subcommand(name)?;
    if !command.is_hide_set() {
        return Some(command.get_name().to_owned());
    }
    let group = admin
        .get_subcommands()
        .find(|group| !group.is_hide_set() && group.find_subcommand(name).is_some())?;
    Some(format!("{} {name}", group.get_name()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn message(typed: &str) -> String {
        let line: Vec<_> = format!("holdfast {typed}")
            .split(' ')
            .map(OsString::from)
            .collect();
        let error = Arguments::try_parse_from(&line).err().expect(typed);
        let error = with_tip(error, &line);
        assert_eq!(error.exit_code(), 2, "{typed}");
        error.to_string()
    }

    #[test]
    fn a_guess_gets_one_tip_with_the_right_command() {
        for (typed, expected) in [
            ("admin buckets quota photos", "cluster settings edit"),
            ("admin buckets create photos", "aws s3 mb"),
            ("admin --data-dir keys buckets delete photos", "aws s3 rb"),
            ("admin keys create", "access access-keys create"),
            ("admin access keys create", "access access-keys"),
            ("admin backups restore", "`holdfast restore`"),
            ("admin repair", "jobs run repair"),
            ("admin config", "cluster settings"),
            ("admin access users add ann", "users create"),
            ("admin users add ann", "users create"),
            ("admin backends cost", "`holdfast admin backends usage`"),
            ("admin cluster status", "`holdfast status`"),
            ("admin backends disks list", "`holdfast admin backends list`"),
            ("admin jobs list", "`holdfast admin jobs`"),
            ("buckets list", "`holdfast admin buckets list`"),
            ("buckets show list", "`holdfast admin buckets show`"),
            ("nodes list", "`holdfast admin cluster nodes list`"),
            ("jobs list", "`holdfast admin jobs`"),
            ("start", "`holdfast serve`"),
            ("ls", "aws s3 ls"),
            ("mb s3://photos", "aws s3 mb"),
            ("logs", "journalctl"),
            ("scrub", "jobs run scrub"),
        ] {
            let message = message(typed);
            assert!(message.contains(expected), "{typed}: {message}");
            assert_eq!(message.matches("tip:").count(), 1, "{typed}: {message}");
        }
    }

    #[test]
    fn a_removed_spelling_names_the_present_one() {
        for (typed, expected) in [
            ("admin backup file", "use `holdfast admin backups create`"),
            ("admin class list", "use `holdfast admin classes`"),
            ("admin cluster nodes token --lifetime 1h", "use `--ttl`"),
            ("admin access roles add r --bucket=b", "use `--buckets`"),
            ("admin roles set r --action read", "use `--allow`"),
        ] {
            let message = message(typed);
            assert!(message.contains(expected), "{typed}: {message}");
            assert_eq!(message.matches("tip:").count(), 1, "{typed}: {message}");
        }
        assert!(!message("admin status --action read").contains("--allow"));
    }

    #[test]
    fn a_misspelling_keeps_the_similar_command() {
        assert!(message("admin bukets").contains("'buckets'"));
    }

    #[test]
    fn no_hint_is_for_a_missing_group_or_an_existing_command() {
        let root = Arguments::command();
        let mut commands = vec![&root];
        let mut next = 0;
        while let Some(&command) = commands.get(next) {
            commands.extend(command.get_subcommands());
            next += 1;
        }
        for (parent, guesses, _) in HINTS {
            let group = commands.iter().find(|command| command.get_name() == *parent);
            for guess in *guesses {
                assert!(group.expect(parent).find_subcommand(guess).is_none(), "{guess}");
            }
        }
    }
}
