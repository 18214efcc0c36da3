//! The command line.
//!
//! Standard output carries what was asked for and nothing else; every other word goes to standard
//! error. Exit codes, for scripts:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | done; of a node: stopped in order |
//! | 1 | refused or not started: problems of the configuration, a port that is taken, … |
//! | 2 | the command line is wrong |
//! | 3 | a node served and then could not go on |
//! | 4 | `admin`: no node answers, or nobody leads |
//! | 5 | a node does not start or go on, and will not before an operator has done something: removed, refused, … |

mod admin;
mod demo;
mod life;
mod pki;
mod rebuild;
mod serve;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use rustix::fs::Mode;

use crate::config::{Loaded, Loader, Places, Problems};
use crate::pki::PkiError;
use crate::supervisor::RunError;
use admin::{AdminArgs, AdminError};
use demo::nodes::{self, NodesError};
use demo::{Demo, DemoArgs, DemoError, DemoNodeArgs};
use life::{LifeError, RecoverArgs, RestoreArgs};
use pki::PkiCommand;
use rebuild::RebuildArgs;
use serve::StartError;

const REFUSED: u8 = 1;
const FAILED: u8 = 3;
/// Units name it in `RestartPreventExitStatus=`.
const FOR_OPERATOR: u8 = 5;

const EXIT_CODES: &str = "\
`holdfast -config FILE` is `holdfast serve --config FILE`.

Exit codes: 0 done or stopped in order, 1 refused or not started, 2 wrong command line, 3 a node served and
could not go on, 4 no node answers or nobody leads (`holdfast admin`), 5 a node was removed from its cluster or is
refused, and to start it again changes nothing.";

/// A clustered S3 gateway: one S3 endpoint, several storage backends behind it.
#[derive(Parser)]
#[command(name = "holdfast", version, max_term_width = 100, after_help = EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs a node. SIGTERM stops it in order, SIGHUP has it read its configuration again.
    Serve(ConfigFile),
    /// Runs three nodes on an embedded configuration, to try things out.
    Demo(DemoArgs),
    /// Runs one of several nodes of a demo. The demo does that itself.
    #[command(hide = true)]
    DemoNode(DemoNodeArgs),
    /// Looks at a configuration.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Makes the certificates by which nodes and admins of a cluster know each other.
    #[command(subcommand)]
    Pki(PkiCommand),
    /// Lets one stopped node go on alone after the others were lost for ever.
    ///
    /// Shows what the node knows and who else answers, and with --yes begins a new life of the cluster with this
    /// node as its only member. Refused while another member answers. Others join again with empty data
    /// directories.
    Recover(RecoverArgs),
    /// Begins a new life of a cluster from a backup of its metadata.
    ///
    /// The data directory must be empty, and the secret of the cluster in its place. The backup is read to its end
    /// before anything is changed. Objects stay where they are on the backends.
    Restore(RestoreArgs),
    /// Begins a new life of a cluster from what lies on its backends, on top of a backup where there is one.
    ///
    /// Needs an empty data directory and the master key. Downloads every copy that the backup does not know, and changes
    /// nothing on a backend. Run again after it was cut off, it reads only the rest. The cluster is read-only until
    /// `holdfast admin rebuild accept`.
    Rebuild(RebuildArgs),
    /// Asks a running cluster how it is, and changes it.
    Admin(AdminArgs),
    /// Says which version this is.
    Version,
}

#[derive(Args)]
struct ConfigFile {
    /// The configuration file. `-config FILE` works too.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

// A file that stands alone or behind the flag of `serve`. No doc comment: clap would show it.
#[derive(Args)]
#[group(required = true, multiple = false)]
struct LookedAt {
    /// The configuration file.
    file: Option<PathBuf>,
    /// The same, as `serve` takes it. `-config FILE` works too.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Names every problem of a configuration, or says ok.
    Check(LookedAt),
    /// Shows a configuration as it takes effect, defaults filled in, secrets left out.
    Print(LookedAt),
}

impl LookedAt {
    /// One of the two is there; the command line demands it.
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
    Life(#[from] LifeError),
    #[error(transparent)]
    DemoNodes(#[from] NodesError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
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

/// The whole program.
pub fn run() -> ExitCode {
    // Whatever this process makes belongs to its user alone.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    let arguments = Arguments::parse_from(understood(std::env::args_os()));
    match execute(arguments.command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{}", told(&error));
            exit_at_once(error.exit_code())
        }
    }
}

/// Ends the process without the destructors of C++. After a failure a thread may still be inside RocksDB, and would
/// abort on a mutex that they have destroyed: the exit code and the last line would then hide the cause.
fn exit_at_once(code: u8) -> ! {
    // Nobody is left to tell that this failed.
    let _ = io::stdout().flush();
    signal_hook::low_level::exit(code.into())
}

fn execute(command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Admin(arguments) => return Ok(admin::admin(arguments)?),
        Command::Serve(ConfigFile { config }) => serve::serve(config)?,
        Command::Demo(arguments) => demo(&arguments)?,
        Command::DemoNode(DemoNodeArgs { demo, number, parent }) => {
            serve::demo_node(Demo::prepare(&demo)?, number, parent)?;
        }
        Command::Config(ConfigCommand::Check(looked_at)) => {
            load(looked_at)?;
            say("ok")?;
        }
        Command::Config(ConfigCommand::Print(looked_at)) => {
            say(load(looked_at)?.effective.to_string().trim_end())?;
        }
        Command::Pki(command) => pki::pki(command)?,
        Command::Recover(arguments) => life::recover(&arguments)?,
        Command::Restore(arguments) => life::restore(&arguments)?,
        Command::Rebuild(arguments) => rebuild::rebuild(arguments)?,
        Command::Version => say(&format!("holdfast {}", env!("CARGO_PKG_VERSION")))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// One line per problem, each with the name of the program in front.
fn told(error: &CommandError) -> String {
    let lines: Vec<_> = error
        .to_string()
        .lines()
        .map(|line| format!("holdfast: {line}"))
        .collect();
    lines.join("\n")
}

/// The command line, where the words of the programs that came before are understood: they write
/// `-config FILE`, and have no command before it.
fn understood(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments: Vec<_> = arguments.map(with_two_dashes).collect();
    if arguments.get(1).is_some_and(is_config_flag) {
        arguments.insert(1, "serve".into());
    }
    arguments
}

fn with_two_dashes(argument: OsString) -> OsString {
    match argument.to_str() {
        Some(text) if text == "-config" || text.starts_with("-config=") => format!("-{text}").into(),
        _ => argument,
    }
}

fn is_config_flag(argument: &OsString) -> bool {
    argument
        .to_str()
        .is_some_and(|text| text == "--config" || text.starts_with("--config="))
}

/// A whole configuration; its warnings are told, and what it would find on this machine.
fn load(looked_at: LookedAt) -> Result<Loaded, CommandError> {
    let loaded = Loader::new().file(&looked_at.path()).load()?;
    let places = Places::of(&loaded.config.cluster).as_warnings();
    for warning in loaded.warnings.iter().chain(&places) {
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

fn say(text: &str) -> Result<(), CommandError> {
    write_line(text).map_err(CommandError::Output)
}

/// Writes a line to standard output.
fn write_line(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        // Whoever stopped reading has what it wanted.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::lifecycle::Failure;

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
            let told = error.to_string();
            assert_eq!(code(error), expected, "{told}");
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
                Command::Serve(ConfigFile { config }) => Some(config),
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
    fn serving_without_a_configuration_is_refused() {
        for wrong in [&["serve"][..], &[], &["-config"], &["a.yaml"]] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn every_command_and_flag_has_a_sentence() {
        fn look(command: &clap::Command, path: &str) {
            let path = format!("{path} {}", command.get_name());
            let told = |help: Option<&clap::builder::StyledStr>| {
                help.is_some_and(|help| help.to_string().trim().len() > 10)
            };
            assert!(told(command.get_about()), "{path}");
            for argument in command.get_arguments() {
                assert!(told(argument.get_help()), "{path} {}", argument.get_id());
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
