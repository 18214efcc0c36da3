use clap::{ArgMatches, Args, Command, FromArgMatches};

use crate::AdminArgs;

fn admin() -> Command {
    AdminArgs::augment_args(Command::new("admin")).term_width(100)
}

/// The arguments of the innermost command, as they were typed.
fn parse(line: &str) -> Vec<String> {
    let matches = admin().no_binary_name(true).try_get_matches_from(line.split(' '));
    let matches = matches.unwrap_or_else(|error| panic!("{line}: {error}"));
    assert!(AdminArgs::from_arg_matches(&matches).is_ok(), "{line}");
    let mut inner: &ArgMatches = &matches;
    while let Some((_, below)) = inner.subcommand() {
        inner = below;
    }
    let mut arguments = Vec::new();
    for id in inner.ids() {
        arguments.extend(
            inner
                .get_raw(id.as_str())
                .into_iter()
                .flatten()
                .map(|value| format!("{id}={value:?}")),
        );
    }
    arguments.sort();
    arguments
}

#[test]
fn short_forms_parse_like_the_full_ones() {
    let moved: [(&str, &[&str]); 6] = [
        (
            "cluster",
            &[
                "nodes retire a",
                "settings apply f",
                "settings targets add t --type s3 --bucket a=b --access-key-id k --secret-file -",
                "upgrade finalize",
                "site pair --token-file - --endpoint e --exclude a --exclude b --yes",
                "site demote --timeout 5s",
                "site resolve --versions keep",
                "incidents",
                "log-level debug",
                "renew-certificate f",
                "save-context",
            ],
        ),
        (
            "backends",
            &[
                "disks add a /d",
                "usage",
                "cache auto",
                "rebalance",
                "garbage --json",
            ],
        ),
        (
            "buckets",
            &["object stat b k --version v", "history set b --window 7d"],
        ),
        (
            "access",
            &[
                "users create a",
                "users create a --groups g,h --with-key",
                "access-keys create a --id k --secret-file -",
                "grant --group g --write b c/d",
                "revoke --user a b",
                "groups create g --read b,c",
                "groups add g a b",
                "policies detach p --user a --inline",
                "access-keys list a",
                "issuers list",
                "roles revoke r",
                "explain --user a s3:GetObject b/k",
            ],
        ),
        (
            "transfers",
            &[
                "import d --bucket b",
                "migrate r --all-buckets",
                "export b --to r",
            ],
        ),
        ("backups", &["recovery-kit f", "quarantine", "rebuild accept"]),
    ];
    for (group, lines) in moved {
        for line in lines {
            assert_eq!(parse(line), parse(&format!("{group} {line}")));
        }
    }
}

#[test]
fn grant_refuses_read_with_write() {
    let line = "admin access grant --user a --read b --write c";
    let error = admin().try_get_matches_from(line.split(' ')).unwrap_err();
    assert_eq!(error.kind(), clap::error::ErrorKind::ArgumentConflict);
}

#[test]
fn help_lists_own_options_first() {
    let line = "admin access users create --help";
    let help = admin()
        .try_get_matches_from(line.split(' '))
        .unwrap_err()
        .to_string();
    let (own, global) = help.split_once("Global options:").unwrap();
    for option in ["--buckets", "--with-key"] {
        assert!(own.contains(option), "{help}");
    }
    for option in ["--addr", "--data-dir", "--json", "--timeout"] {
        assert!(global.contains(option) && !own.contains(option), "{help}");
    }
}

#[test]
fn help_fits_one_screen() {
    let mut admin = admin();
    assert!(
        admin
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
            .count()
            <= 12
    );
    let help = admin.render_help().to_string();
    assert!(help.lines().count() <= 40, "{help}");
    assert!(help.lines().all(|line| line.len() <= 100), "{help}");
}
