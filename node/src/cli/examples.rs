//! The examples at the end of `--help`.

use clap::Command;

/// The command, the purpose of the example, and its arguments.
const EXAMPLES: &[(&str, &str, &str)] = &[
    (
        "serve",
        "Run a node from its configuration file",
        "--config /etc/holdfast/config.yaml",
    ),
    (
        "serve",
        "Run a single node in a directory, for clients on other machines too",
        "./data --address :9000",
    ),
    (
        "init",
        "Start a cluster with TLS and the console",
        "--address 10.0.0.11 --console",
    ),
    (
        "init",
        "Prepare an empty machine for a restore",
        "--kit holdfast.kit --name node-1 --address 10.0.0.11",
    ),
    (
        "join",
        "Join with the token that `init` printed",
        "10.0.0.11:9100 TOKEN",
    ),
    (
        "config check",
        "Check a file before a reload",
        "/etc/holdfast/config.yaml",
    ),
    (
        "pki init",
        "Create the CA of a new cluster",
        "--dir pki --cluster example",
    ),
    (
        "pki issue",
        "Issue a node's certificate",
        "node-2 --dir pki --out pki/nodes",
    ),
    (
        "pki issue",
        "Issue an admin's certificate",
        "--admin ann --dir /etc/holdfast/keys --days 30",
    ),
    (
        "recover",
        "Show this node's state before deciding",
        "--config /etc/holdfast/config.yaml",
    ),
    (
        "restore",
        "Test the automatic backups",
        "--config /etc/holdfast/config.yaml --dry-run",
    ),
    (
        "rebuild",
        "Rebuild from the backends in this file",
        "--config /etc/holdfast/config.yaml",
    ),
    (
        "heal",
        "List the changes that only this node has",
        "--config /etc/holdfast/config.yaml",
    ),
    ("admin status", "Show the full report", "--verbose"),
    (
        "admin cluster nodes invite",
        "Replace a lost machine",
        "--replace node-3",
    ),
    (
        "admin cluster nodes retire",
        "Take a running machine out of the cluster",
        "node-4",
    ),
    (
        "admin cluster nodes remove",
        "Remove a node that will not return",
        "node-2",
    ),
    (
        "admin cluster settings edit",
        "Change the cluster's settings in an editor",
        "",
    ),
    (
        "admin cluster settings apply",
        "Apply the settings in a file",
        "/etc/holdfast/config.yaml",
    ),
    (
        "admin cluster settings targets add",
        "Let a bucket send events to a webhook",
        "hook --type webhook --bucket photos \\\n    --endpoint https://example.com/events --secret-file signing.key",
    ),
    (
        "admin cluster alerts set",
        "Send problems to Slack, and a heartbeat to healthchecks.io",
        "https://hooks.slack.com/services/T0/B0/TOKEN \\\n    --heartbeat https://hc-ping.com/UUID",
    ),
    (
        "admin cluster upgrade",
        "Check whether a node blocks the upgrade",
        "",
    ),
    ("admin cluster upgrade finalize", "Make the upgrade permanent", ""),
    (
        "admin cluster site pair",
        "At the primary, use the token from the standby's `site invite`",
        "--endpoint https://a.example.com:9000 --token-file token",
    ),
    (
        "admin cluster site promote",
        "At the standby, take over while the primary is down",
        "--force",
    ),
    (
        "admin cluster trace",
        "Watch slow requests",
        "--slower-than 200ms",
    ),
    (
        "admin backends add",
        "Add a bucket at Cloudflare R2, and type its secret key",
        "r2 --provider r2 --bucket store --path-style \\\n    --endpoint https://ACCOUNT.r2.cloudflarestorage.com --access-key-id KEY \\\n    --quota 9GiB --request-limit class_a=900000",
    ),
    (
        "admin backends set",
        "Raise a monthly budget",
        "b2 --egress-limit 25GiB",
    ),
    (
        "admin backends use",
        "Keep objects only at two providers",
        "r2 b2",
    ),
    ("admin backends probe", "Test the backend named cloud", "cloud"),
    (
        "admin backends drain",
        "Move all replicas off a backend, then remove it",
        "cloud --remove",
    ),
    (
        "admin backends lost",
        "Show what would be lost without a backend",
        "--without cloud",
    ),
    (
        "admin backends remove",
        "Remove a backend that is gone for good, even if objects are lost",
        "cloud --accept-loss",
    ),
    ("admin backends rebalance", "Show what would move", "--dry-run"),
    (
        "admin backends usage",
        "Show the usage of each bucket",
        "--by bucket",
    ),
    (
        "admin backends disks add",
        "Add a mounted disk to a node",
        "node-3 /var/lib/holdfast/disk2",
    ),
    (
        "admin backends disks replace",
        "Replace a disk with a newly mounted one",
        "node-3-disk2 /var/lib/holdfast/disk3",
    ),
    (
        "admin classes set",
        "Use two data shards and one parity shard",
        "STANDARD --erasure 2+1",
    ),
    (
        "admin buckets history set",
        "Keep deleted and overwritten objects for a week",
        "photos --window 7d",
    ),
    (
        "admin buckets replication setup",
        "Replicate a bucket to a standby",
        "photos --endpoint https://b.example.com:9000 \\\n    --access-key-id KEY_ID --secret-file site.secret",
    ),
    (
        "admin undelete",
        "Bring back objects as they were an hour ago",
        "photos --at 1h",
    ),
    (
        "admin snapshots create",
        "Keep a snapshot named monday for 30 days",
        "photos monday --expires 30d",
    ),
    (
        "admin snapshots restore",
        "Return a bucket to its snapshot named monday",
        "photos monday",
    ),
    (
        "admin access users create",
        "Create a user of two buckets, with an access key",
        "ann --buckets photos,reports --with-key",
    ),
    (
        "admin access users update",
        "Limit a user's requests and storage",
        "ann --request-rate 200 --quota 100GiB",
    ),
    (
        "admin access access-keys create",
        "Create a read-only key for one prefix",
        "ann --allow read,list --scope photos/public/",
    ),
    (
        "admin access grant",
        "Let a user write below a prefix",
        "--user eve --write reports/drafts/",
    ),
    (
        "admin access explain",
        "Show why a request is allowed or denied",
        "--user ann DeleteObject photos/2024/a.jpg",
    ),
    (
        "admin access roles add",
        "Let a group at the identity provider read a bucket",
        "analysts --issuer corp --claim groups=analysts \\\n    --buckets reports --allow read,list",
    ),
    (
        "admin keys rotate-master",
        "Replace the master key, and write a new recovery kit",
        "--kit holdfast-2.kit",
    ),
    (
        "admin transfers import",
        "Import the objects below a prefix of the backend named cloud",
        "cloud --bucket photos --prefix photos/ --strip-prefix",
    ),
    (
        "admin transfers migrate",
        "Copy all buckets of the remote named old, and follow its changes",
        "old --all-buckets --versions --deletes --follow",
    ),
    (
        "admin transfers verify",
        "Compare the contents of the objects in transfer 1 of a bucket",
        "photos 1 --bytes",
    ),
    (
        "admin transfers export",
        "Copy a bucket to the remote named archive",
        "photos --to archive",
    ),
    ("admin jobs", "Show the state of every job", ""),
    ("admin jobs pause", "Stop applying lifecycle rules", "lifecycle"),
    ("admin jobs resume", "Apply lifecycle rules again", "lifecycle"),
    ("admin jobs run", "Back up the metadata now", "backup"),
    (
        "admin backups create",
        "Save the metadata to a file",
        "before-upgrade",
    ),
    (
        "admin backups recovery-kit",
        "Write a kit, to be kept outside the cluster",
        "holdfast.kit",
    ),
];

/// Adds the examples to a top-level command and its subcommands.
pub(super) fn attach(command: Command) -> Command {
    let path = command.get_name().to_owned();
    attach_at(command, &path)
}

fn attach_at(mut command: Command, path: &str) -> Command {
    let examples: Vec<_> = EXAMPLES
        .iter()
        .filter(|(name, ..)| *name == path)
        .map(|(_, purpose, arguments)| format!("  # {purpose}\n  {}", command_line(path, arguments)))
        .collect();
    if !examples.is_empty() {
        command = command.after_help(format!("Examples:\n{}", examples.join("\n\n")));
    }
    command.mut_subcommands(|below| {
        let path = format!("{path} {}", below.get_name());
        attach_at(below, &path)
    })
}

fn command_line(path: &str, arguments: &str) -> String {
    format!("holdfast {path} {arguments}").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{EXAMPLES, command_line};
    use crate::cli::Arguments;

    /// The parser's error or help text, if it does not accept the line.
    fn parser_message(line: &str) -> Option<String> {
        let words = line.split_whitespace().filter(|word| *word != "\\");
        Arguments::try_parse_from(words)
            .err()
            .map(|error| error.to_string())
    }

    #[test]
    fn every_example_parses() {
        for (path, _, arguments) in EXAMPLES {
            let line = command_line(path, arguments);
            assert_eq!(parser_message(&line), None, "{line}");
        }
    }

    #[test]
    fn help_shows_every_example() {
        // The width of the terminal decides where help is wrapped.
        let unwrapped = |text: &str| text.split_whitespace().collect::<String>();
        for (path, _, arguments) in EXAMPLES {
            let help = parser_message(&command_line(path, "--help")).unwrap();
            let example = format!("  {}", command_line(path, arguments));
            let (_, shown) = help.split_once("Examples:").expect(path);
            assert!(unwrapped(shown).contains(&unwrapped(&example)), "{help}");
            assert!(
                example.lines().all(|line| line.len() < 100),
                "too wide to be copied: {example}"
            );
        }
    }
}
