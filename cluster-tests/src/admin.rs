//! Runs `holdfast admin` the way an operator would.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::node::binary;

/// What a command has come to.
#[derive(Debug)]
pub struct Said {
    /// Its exit code.
    pub code: i32,
    /// What was asked for.
    pub out: String,
    /// Every other word.
    pub words: String,
}

impl Said {
    /// Demands this exit code.
    ///
    /// # Panics
    /// It was another.
    #[track_caller]
    pub fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, code, "{}\n{}", self.out, self.words);
        self
    }

    /// The answer of a command that was given `--json`.
    ///
    /// # Panics
    /// It is none.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {}", self.out))
    }
}

/// Runs `holdfast admin`. The environment says nothing.
///
/// # Panics
/// It could not be run, or was killed.
pub fn admin(arguments: &[&str]) -> Said {
    admin_typing(arguments, "")
}

/// As [`admin`], with `typed` as the answer to what it asks.
///
/// # Panics
/// It could not be run, or was killed.
pub fn admin_typing(arguments: &[&str], typed: &str) -> Said {
    let (input, mut keyboard) = std::io::pipe().expect("a pipe");
    keyboard.write_all(typed.as_bytes()).expect("room for a line");
    drop(keyboard);
    let mut command = Command::new(binary());
    command.arg("admin").args(arguments).stdin(input).env_clear();
    let Output {
        status,
        stdout,
        stderr,
    } = command.output().expect("holdfast admin");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    Said {
        code: status.code().expect("an exit code"),
        out: text(stdout),
        words: text(stderr),
    }
}

/// As [`admin`], asked on the machine of the node that runs on `data_dir`.
pub fn admin_at(data_dir: &Path, arguments: &[&str]) -> Said {
    let data_dir = data_dir.to_str().expect("a readable path");
    admin(&[&["--data-dir", data_dir], arguments].concat())
}
