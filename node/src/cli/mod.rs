//! The command line.
//!
//! Results go to standard output and all other messages to standard error. Exit codes:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | success, or graceful shutdown of a node |
//! | 1 | refused or failed to start: invalid configuration, port in use, … |
//! | 2 | usage error |
//! | 3 | a node failed after it had started serving |
//! | 4 | `admin`, `status`: no node is reachable, or there is no leader |
//! | 5 | fatal error that needs an operator and that a restart cannot fix: node removed, refused, … |

#[cfg(test)]
pub(crate) mod captured;
mod demo;
mod examples;
mod heal;
mod hints;
#[cfg(test)]
mod manual_tests;
mod ownership;
mod pki;
mod rebuild;
mod recover;
mod restore;
mod s3proxy;
mod serve;
mod setup;
mod standalone;
mod tools;
mod variables;

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{ArgGroup, Args, Parser, Subcommand};
use demo::nodes::{self, NodesError};
use demo::{Demo, DemoArgs, DemoError, DemoNodeArgs};
use node_cli::output::write_line;
use node_cli::{AdminArgs, AdminError, StatusArgs};
use node_common::human::printable;
use node_config::{Loaded, Loader, Places, Problems, protection};
use node_server::pki::PkiError;
use node_server::supervisor::RunError;
use pki::PkiCommand;
use rebuild::RebuildArgs;
use recover::{IncarnationError, RecoverArgs};
use restore::RestoreArgs;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use s3proxy::S3ProxyArgs;
use serve::StartError;
use standalone::Standalone;

const REFUSED: u8 = 1;
const FAILED: u8 = 3;
/// Listed in `RestartPreventExitStatus=` of the systemd units.
const FOR_OPERATOR: u8 = 5;

const EXIT_CODES: &str = "\
`holdfast -config FILE` is short for `holdfast serve --config FILE`.

Exit codes: 0 success or graceful shutdown, 1 refused or failed to start, 2 usage error, 3 a node failed \
while serving, 4 no node reachable or no leader (`admin`, `status`), 5 the node was removed from its cluster or is \
refused, and a restart will not help.";

/// A clustered S3 gateway: one S3 endpoint, several storage backends behind it.
#[derive(Parser)]
#[command(name = "holdfast", version, max_term_width = 100, after_help = EXIT_CODES)]
#[command(mut_subcommands = examples::attach)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node. SIGTERM shuts it down gracefully; SIGHUP reloads its configuration.
    Serve(ServeArgs),
    /// Set up the first machine of a new cluster, and wait for the others to join.
    ///
    /// Writes the configuration, keys and certificates. Each node stores objects on its own disk, encrypted and with two
    /// replicas.
    Init(setup::InitArgs),
    /// Set up another machine, with the line that `init` or `admin cluster nodes invite` printed.
    ///
    /// A machine that was in the cluster before keeps its configuration and objects. Its old metadata is moved aside.
    Join(setup::JoinArgs),
    /// Run a local three-node demo cluster with an embedded configuration.
    Demo(DemoArgs),
    /// Run one node of a multi-node demo. Used internally by `demo`.
    #[command(hide = true)]
    DemoNode(DemoNodeArgs),
    /// Validate or print a configuration.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Create the certificates that authenticate nodes and admins.
    #[command(subcommand)]
    Pki(PkiCommand),
    /// Recover a cluster from one stopped node after the other nodes are permanently lost.
    ///
    /// Shows the node's state and which other nodes respond. With --yes, starts a new incarnation of the cluster with
    /// this node as its only member. Refused while another member responds. Other nodes must rejoin with empty data
    /// directories.
    Recover(RecoverArgs),
    /// Restore a cluster from a metadata backup, starting a new incarnation.
    ///
    /// Requires the cluster secret. Lists the backends, and reports every version that cannot be returned before
    /// anything is changed. Metadata in the data directory is moved aside.
    Restore(RestoreArgs),
    /// Rebuild the metadata from the backends and an optional backup, starting a new incarnation.
    ///
    /// Requires the master key. Downloads every replica that is not in the backup and never
    /// modifies a backend. An interrupted rebuild resumes when run again. The cluster is read-only until
    /// `holdfast admin backups rebuild accept`.
    Rebuild(RebuildArgs),
    /// List and export the changes that only this node has, or let it rejoin its cluster.
    ///
    /// For a node that `admin status` reports as out of service after another node was rolled back. The node may be
    /// running. Other damage heals without this command.
    Heal(heal::HealArgs),
    /// Show cluster health, node status and open problems. Short for `admin status`.
    Status(StatusArgs),
    /// Inspect and manage a running cluster.
    Admin(AdminArgs),
    /// Exit with 0 if a URL answers 200, for container health checks. The certificate is not verified.
    Health {
        /// The URL of the health endpoint. Defaults to /health/ready at 127.0.0.1:9000, without and then with TLS.
        url: Option<http::Uri>,
    },
    /// Print a shell completion script.
    Completions {
        /// The shell to print completions for.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages.
    Man {
        /// The directory to write them to.
        dir: PathBuf,
    },
    /// Print the version.
    Version,
}

/// The arguments of the other ways to run `serve`.
const NOT_WITH_DIR: [&str; 10] = [
    "config",
    "region",
    "ip",
    "port",
    "no_tls",
    "cert",
    "level",
    "allow_multipart",
    "allow_any_client",
    "users",
];

#[derive(Args)]
#[command(group = ArgGroup::new("mode").args(["config", "dir", "host"]).required(true).multiple(true))]
struct ServeArgs {
    /// Configuration file. `-config FILE` is also accepted.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Run a single node in this directory, without a configuration file.
    ///
    /// Set HOLDFAST_ACCESS_KEY and HOLDFAST_SECRET_KEY, or MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. They also log in to
    /// the console at /ui/. HOLDFAST_BUCKETS names buckets to create, separated by commas. Objects are encrypted only if
    /// HOLDFAST_MASTER_KEY_FILE names a file with a key from `openssl rand -base64 32`.
    #[arg(conflicts_with_all = NOT_WITH_DIR)]
    dir: Option<PathBuf>,
    /// Address that the node in DIR listens on, such as :9000 for every interface.
    ///
    /// Defaults to 127.0.0.1:9000, or to :9000 in a directory that release 0.7.0 or earlier created.
    #[arg(long, requires = "dir", conflicts_with_all = NOT_WITH_DIR)]
    address: Option<String>,
    /// Address at which the node in DIR serves metrics, without TLS or a login.
    ///
    /// By default there are none. A directory that release 0.7.0 or earlier created serves them on the S3 port.
    #[arg(long, value_name = "ADDRESS", requires = "dir", conflicts_with_all = NOT_WITH_DIR)]
    metrics_address: Option<String>,
    #[command(flatten)]
    s3proxy: S3ProxyArgs,
}

// A file given as a positional argument or with `--config`. No doc comment: clap would show it.
#[derive(Args)]
#[group(required = true, multiple = false)]
struct ConfigPathArgs {
    /// Configuration file.
    file: Option<PathBuf>,
    /// Configuration file, as for `serve`. `-config FILE` is also accepted.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Validate a configuration and print all problems, or `ok`.
    ///
    /// Does not open the metadata or contact a backend, so it cannot tell whether a well-formed master key or provider
    /// key is the right one.
    Check(ConfigPathArgs),
    /// Print the effective configuration, with defaults filled in and secrets redacted.
    Print(ConfigPathArgs),
}

impl ConfigPathArgs {
    /// clap guarantees that exactly one of the two is set.
    fn path(self) -> PathBuf {
        self.file.or(self.config).unwrap_or_default()
    }
}

/// Why a command did not do what it should.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error(transparent)]
    Config(#[from] Problems),
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Demo(#[from] DemoError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Incarnation(#[from] IncarnationError),
    #[error(transparent)]
    DemoNodes(#[from] NodesError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
    #[error("{0}")]
    Other(#[from] node_server::lifecycle::AssembleError),
}

impl CommandError {
    fn exit_code(&self) -> u8 {
        match self {
            Self::Admin(error) => error.exit_code(),
            Self::Start(StartError::Run(error)) if error.is_for_operator() => FOR_OPERATOR,
            Self::Start(StartError::Run(RunError::Failed(_))) | Self::DemoNodes(NodesError::Lost { .. }) => {
                FAILED
            }
            _ => REFUSED,
        }
    }
}

/// A core dump would hold the master key and plaintext. Container runtimes and Nomad often allow one, so the process
/// does not rely on its service manager. `prlimit` and `coredump_filter` can allow one again while it runs.
fn forbid_core_dumps() {
    let limit = Rlimit {
        current: Some(0),
        ..getrlimit(Resource::Core)
    };
    // A sandbox may refuse either step. The systemd unit sets the limit itself.
    let _ = setrlimit(Resource::Core, limit);
    // The kernel ignores the limit if it pipes dumps to a program. This leaves all memory out of them.
    let _ = std::fs::write("/proc/self/coredump_filter", "0");
}

/// The whole program.
pub fn run() -> ExitCode {
    // Files created by this process are private to its user.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    forbid_core_dumps();
    let line = understood(std::env::args_os());
    let arguments =
        Arguments::try_parse_from(&line).unwrap_or_else(|error| hints::with_tip(error, &line).exit());
    match execute(arguments.command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{}", format_error(&error));
            if matches!(&error, CommandError::Start(StartError::Run(error)) if error.is_restart()) {
                eprintln!("holdfast: cannot restart: {}", restart());
            }
            exit_at_once(error.exit_code())
        }
    }
}

/// Replaces this process with the same command, so that a node heals without a service manager.
fn restart() -> io::Error {
    let mut arguments = std::env::args_os();
    // A package upgrade may have replaced the file.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    std::process::Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()))
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .exec()
}

/// Exits without running C++ static destructors. After a failure a thread may still be inside RocksDB and would abort
/// on a destroyed mutex, so the exit code and the last log line would hide the cause.
fn exit_at_once(code: u8) -> ! {
    // There is nowhere left to report a failed flush.
    let _ = io::stdout().flush();
    signal_hook::low_level::exit(code.into())
}

fn execute(command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Admin(arguments) => return Ok(node_cli::admin(arguments)?),
        Command::Status(arguments) => return Ok(node_cli::admin(arguments.into())?),
        Command::Serve(ServeArgs {
            config: Some(file), ..
        }) => serve::serve(&[], move || Loader::new().file(&file)).map_err(StartError::redacted)?,
        Command::Serve(ServeArgs {
            dir: Some(dir),
            address,
            metrics_address,
            ..
        }) => {
            let node = Standalone::prepare(&dir, address.as_deref(), metrics_address.as_deref())?;
            let used = node.copied_variables.clone();
            serve::serve(&used, move || node.loader())?;
        }
        Command::Serve(ServeArgs { s3proxy, .. }) => serve::serve(&[], move || s3proxy.loader())?,
        Command::Demo(arguments) => demo(&arguments)?,
        Command::DemoNode(DemoNodeArgs { demo, number, parent }) => {
            serve::demo_node(Demo::prepare(&demo)?, number, parent)?;
        }
        Command::Config(ConfigCommand::Check(looked_at)) => {
            let file = looked_at.path();
            let config = load(&file)?.config;
            if let Some(problems) = &config.cluster.file.edit_problems {
                return Err(problems.clone().into());
            }
            protection::refuse_hazards(&config)?;
            ownership::check(&file, &config)?;
            let notes = [
                ownership::default_directory_note(&config),
                protection::note(&config),
            ];
            for note in notes.into_iter().flatten() {
                eprintln!("holdfast: note: {note}");
            }
            print_line("ok")?;
        }
        Command::Config(ConfigCommand::Print(looked_at)) => {
            print_line(load(&looked_at.path())?.effective.to_string().trim_end())?;
        }
        Command::Init(arguments) => setup::init(&arguments)?,
        Command::Join(arguments) => setup::join(&arguments)?,
        Command::Health { url } => tools::health(url.as_ref())?,
        Command::Completions { shell } => tools::completions(shell).map_err(CommandError::Output)?,
        Command::Man { dir } => tools::man(&dir)?,
        Command::Pki(command) => pki::pki(command)?,
        Command::Heal(arguments) => heal::heal(&arguments)?,
        Command::Recover(arguments) => recover::recover(&arguments)?,
        Command::Restore(arguments) => restore::restore(&arguments)?,
        Command::Rebuild(arguments) => rebuild::rebuild(arguments)?,
        Command::Version => print_line(&format!("holdfast {}", env!("CARGO_PKG_VERSION")))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// One line per problem, each with the name of the program in front.
fn format_error(error: &CommandError) -> String {
    let lines: Vec<_> = printable(&error.to_string())
        .lines()
        .map(|line| format!("holdfast: {line}"))
        .collect();
    lines.join("\n")
}

/// Normalizes the command line of the programs that Holdfast replaces: flags with one dash, and no subcommand.
fn understood(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<_> = arguments.map(with_two_dashes).collect();
    let is_bare_proxy = arguments.len() == 1 && std::env::var_os("S3PROXY_HOST").is_some();
    if is_bare_proxy || arguments.get(1).is_some_and(is_serve_flag) {
        arguments.insert(1, "serve".into());
    }
    arguments
}

fn with_two_dashes(argument: OsString) -> OsString {
    let mut longer = OsString::from("-");
    longer.push(&argument);
    if is_serve_flag(&longer) { longer } else { argument }
}

/// Whether the argument is `--config` or a flag of s3proxy.
fn is_serve_flag(argument: &OsString) -> bool {
    argument
        .to_str()
        .and_then(|text| text.strip_prefix("--")?.split('=').next())
        .is_some_and(|name| name == "config" || s3proxy::FLAGS.contains(&name))
}

/// Loads a configuration and prints its warnings, including those about paths on this machine.
fn load(file: &Path) -> Result<Loaded, CommandError> {
    let loaded = Loader::new().file(file).load()?;
    let places = Places::of(&loaded.config.cluster).as_warnings();
    let encryption = protection::undecided_encryption(&loaded.config);
    for warning in loaded.warnings.iter().chain(&places).chain(&encryption) {
        eprintln!("holdfast: warning: {warning}");
    }
    Ok(loaded)
}

fn demo(arguments: &DemoArgs) -> Result<(), CommandError> {
    let demo = Demo::prepare(arguments)?;
    if let Some(notice) = demo.notice() {
        eprintln!("{notice}");
    }
    if demo.nodes() == 1 {
        return Ok(serve::demo(demo)?);
    }
    nodes::run(&demo)?;
    eprintln!("{}", serve::stopped(demo.data()));
    Ok(())
}

fn print_line(text: &str) -> Result<(), CommandError> {
    write_line(text).map_err(CommandError::Output)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use node_common::Failure;

    use super::*;

    #[test]
    fn control_characters_are_escaped_for_the_terminal() {
        assert_eq!(printable("é\x1b[2J\r\u{202e}\n"), "é\\u{1b}[2J\\r\\u{202e}\n");
    }

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    fn parse(arguments: &[&str]) -> Result<Arguments, clap::Error> {
        let arguments = std::iter::once("holdfast")
            .chain(arguments.iter().copied())
            .map(OsString::from);
        Arguments::try_parse_from(understood(arguments))
    }

    #[test]
    fn a_node_that_no_start_heals_ends_with_a_code_of_its_own() {
        let code = |error: RunError| CommandError::from(StartError::from(error)).exit_code();
        let removed = || Failure::ForOperator("this node was removed".to_owned());
        let failed = || Failure::Passing("fsync failed".to_owned());
        for (error, expected) in [
            (RunError::Failed(removed()), FOR_OPERATOR),
            (RunError::Assemble(removed().into()), FOR_OPERATOR),
            (RunError::Failed(failed()), FAILED),
            (RunError::Assemble(failed().into()), REFUSED),
            (RunError::Assemble("a disk is full".into()), REFUSED),
        ] {
            let message = error.to_string();
            assert_eq!(code(error), expected, "{message}");
        }
    }

    #[test]
    fn the_flag_of_earlier_programs_is_understood_with_and_without_a_command() {
        for given in [
            &["serve", "-config", "a.yaml"][..],
            &["serve", "--config", "a.yaml"],
            &["serve", "-config=a.yaml"],
            &["serve", "--config=a.yaml"],
            &["-config", "a.yaml"],
            &["--config", "a.yaml"],
            &["-config=a.yaml"],
            &["--config=a.yaml"],
        ] {
            let parsed = parse(given).map(|arguments| match arguments.command {
                Command::Serve(ServeArgs { config, .. }) => config,
                _ => None,
            });
            assert_eq!(parsed.ok().flatten(), Some(PathBuf::from("a.yaml")), "{given:?}");
        }
    }

    #[test]
    fn a_configuration_is_looked_at_by_its_name_alone_or_behind_the_flag() {
        for given in [
            &["config", "check", "a.yaml"][..],
            &["config", "check", "--config", "a.yaml"],
            &["config", "check", "-config", "a.yaml"],
            &["config", "print", "a.yaml"],
            &["config", "print", "-config=a.yaml"],
        ] {
            let parsed = parse(given).map(|arguments| match arguments.command {
                Command::Config(ConfigCommand::Check(file) | ConfigCommand::Print(file)) => Some(file.path()),
                _ => None,
            });
            assert_eq!(parsed.ok().flatten(), Some(PathBuf::from("a.yaml")), "{given:?}");
        }
        for wrong in [
            &["config", "check"][..],
            &["config", "check", "a.yaml", "--config", "b.yaml"],
            &["config", "check", "a.yaml", "b.yaml"],
        ] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn proxy_flags_imply_serve() {
        for flag in ["--no-tls", "-no-tls", "--level=-4"] {
            assert!(parse(&[flag, "--host", "127.0.0.1"]).is_ok(), "{flag}");
        }
    }

    #[test]
    fn a_directory_excludes_other_modes() {
        assert!(parse(&["serve", "data", "--address", ":1"]).is_ok());
        for flag in ["--config=a.yaml", "--port=1", "--cert=tls"] {
            assert!(parse(&["serve", "data", flag]).is_err(), "{flag}");
        }
    }

    #[test]
    fn serving_without_a_configuration_is_refused() {
        for wrong in [&["serve"][..], &[], &["-config"], &["a.yaml"]] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn serve_alone_names_every_mode() {
        let message = parse(&["serve"]).err().unwrap().to_string();
        let (missing, _usage) = message.split_once("Usage:").unwrap();
        for mode in ["--config", "DIR", "--host"] {
            assert!(missing.contains(mode), "{message}");
        }
    }

    #[test]
    fn status_takes_the_options_of_admin_status() {
        let folder = tempfile::tempdir().unwrap();
        let options = format!("--verbose --json --data-dir {}", folder.path().display());
        let error = captured::run(&format!("holdfast status {options}")).unwrap_err();
        assert!(error.contains("no node is running there"), "{error}");
        assert_eq!(
            captured::run(&format!("holdfast admin status {options}")),
            Err(error)
        );
    }

    #[test]
    fn every_command_and_flag_has_a_sentence() {
        fn look(command: &clap::Command, path: &str) {
            let path = format!("{path} {}", command.get_name());
            let is_documented = |help: Option<&clap::builder::StyledStr>| {
                help.is_some_and(|help| help.to_string().trim().len() > 10)
            };
            assert!(is_documented(command.get_about()), "{path}");
            for argument in command.get_arguments() {
                assert!(is_documented(argument.get_help()), "{path} {}", argument.get_id());
            }
            for below in command.get_subcommands() {
                look(below, &path);
            }
        }
        let command = Arguments::command();
        look(&command, "");
        assert!(
            command
                .get_about()
                .is_some_and(|about| about.to_string().contains("S3 gateway"))
        );
    }
}
