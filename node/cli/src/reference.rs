//! Generates `docs/reference/admin.md` from the clap definitions and checks that it is up to date.

use std::fmt::Write;
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, Args, Command};

use crate::AdminArgs;

const INTRODUCTION: &str = "\
# `holdfast admin`

*Generated from the command definitions in `node/cli/src`; a test checks that it is up to date. To regenerate:
`make fix`.*

Inspects and manages a running cluster. Any node can serve requests for the whole cluster.

- **Over the network**: use `--addr` with an admin certificate from `holdfast pki issue --admin`. Nodes with a
  `cluster` section listen on `cluster.admin_addr`.
- **On the node's machine**: use `--config` or `--data-dir`, as the user that runs the node or as root. No certificate
  is needed: access to the socket `admin.sock` in the data directory grants admin rights. Every node has this socket,
  unless its file system does not support sockets.

| exit code | meaning |
|---|---|
| 0 | success; for `status`: the cluster is healthy |
| 1 | refused or failed; for `status`: problems were found and are listed in the output |
| 2 | usage error |
| 4 | no node is reachable, or there is no leader |

Results go to standard output and all other messages to standard error. With `--json`, the fields match the messages
in `api/proto/`: names are stable, and new fields may be added. No command prints a stored secret.

On a terminal, a table that is too wide hides minor columns and names them, wraps long cells, or else prints each row as
a list. A pipe gets every column, with its layout unchanged. `status` uses colour on a terminal, unless `NO_COLOR` is set.

`holdfast status` is short for `holdfast admin status`.

You can leave out the group of most commands: `nodes list` is short for `cluster nodes list`, and `users create` for
`access users create`. This works for every command of `cluster` and `access`, and for `disks`, `usage`, `rebalance`, `garbage`,
`object`, `history`, `import`, `migrate`, `export`, `recovery-kit`, `quarantine` and `rebuild`.
";

fn page() -> String {
    let mut command = AdminArgs::augment_args(Command::new("holdfast admin"));
    command.build();
    let mut page = INTRODUCTION.to_owned();
    page.push_str("\n## Global options\n\n");
    let is_own = |argument: &&Arg| !matches!(argument.get_id().as_str(), "help" | "version");
    arguments(command.get_arguments().filter(is_own), &mut page);
    commands(&command, "holdfast admin", &mut page);
    page
}

fn commands(command: &Command, path: &str, page: &mut String) {
    let below = command
        .get_subcommands()
        .filter(|below| below.get_name() != "help" && !below.is_hide_set());
    for below in below {
        let path = format!("{path} {}", below.get_name());
        if below.is_subcommand_required_set() {
            commands(below, &path, page);
            continue;
        }
        let mut usage = path.clone();
        for positional in below.get_positionals() {
            if positional.is_required_set() {
                write!(usage, " {}", name(positional)).unwrap();
            } else {
                write!(usage, " [{}]", name(positional)).unwrap();
            }
        }
        let about = below.get_long_about().or(below.get_about()).unwrap().to_string();
        let about = about.trim_end_matches('.');
        write!(page, "\n## `{usage}`\n\n{about}.\n").unwrap();
        let own: Vec<_> = below
            .get_arguments()
            .filter(|argument| !argument.is_global_set() && argument.get_id() != "help")
            .collect();
        if !own.is_empty() {
            page.push('\n');
            arguments(own.into_iter(), page);
        }
        // An optional subcommand either replaces the arguments or follows them.
        if below.is_args_conflicts_with_subcommands_set() {
            commands(below, &path, page);
        } else {
            commands(below, &usage, page);
        }
    }
}

fn arguments<'a>(arguments: impl Iterator<Item = &'a Arg>, page: &mut String) {
    page.push_str("| argument | environment | meaning |\n|---|---|---|\n");
    for argument in arguments {
        let variable = argument
            .get_env()
            .map(|name| format!("`{}`", name.to_str().unwrap()));
        let default: Vec<_> = argument
            .get_default_values()
            .iter()
            .map(|value| value.to_str().unwrap())
            .collect();
        let default = match default.as_slice() {
            [one] if argument.get_action().takes_values() => format!(" Default: `{one}`."),
            _ => String::new(),
        };
        writeln!(
            page,
            "| `{}` | {} | {}.{default} |",
            name(argument),
            variable.unwrap_or_default(),
            argument.get_help().unwrap().to_string().trim_end_matches('.')
        )
        .unwrap();
    }
}

fn name(argument: &Arg) -> String {
    let values: Vec<_> = argument
        .get_value_names()
        .unwrap_or_default()
        .iter()
        .map(|name| name.as_str())
        .collect();
    match argument.get_long() {
        Some(long) if argument.get_action().takes_values() => format!("--{long} {}", values.join(" ")),
        Some(long) => format!("--{long}"),
        None => values.join(" "),
    }
}

#[test]
fn reference_page_of_admin_is_what_the_command_line_says() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/admin.md");
    let page = page();
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(&path, &page).unwrap();
        return;
    }
    assert!(
        std::fs::read_to_string(&path).unwrap_or_default() == page,
        "docs/reference/admin.md is out of date; regenerate it with UPDATE_REFERENCE=1"
    );
}

#[test]
fn parser_accepts_the_order_of_every_heading() {
    let mut command = AdminArgs::augment_args(Command::new("admin"));
    let page = page();
    let headings: Vec<_> = page
        .lines()
        .filter_map(|line| line.strip_prefix("## `holdfast ")?.strip_suffix('`'))
        .collect();
    assert!(headings.contains(&"admin status"));
    for heading in headings {
        if let Err(error) = command.try_get_matches_from_mut(heading.split(' ')) {
            // A heading omits required options, and has placeholders instead of values.
            let is_incomplete = matches!(
                error.kind(),
                ErrorKind::MissingRequiredArgument | ErrorKind::InvalidValue | ErrorKind::ValueValidation
            );
            assert!(is_incomplete, "{heading}: {error}");
        }
    }
}
