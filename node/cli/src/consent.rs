//! Confirmation prompt for irreversible operations.

use std::io::{self, BufRead, Write};

use crate::AdminError;

/// What an admin types to go on.
const CONSENT: &str = "yes";

/// Prompts for confirmation of `deed`. Reads on a blocking thread, so the connection to the node stays alive.
pub(crate) async fn obtain(deed: &'static str) -> Result<(), AdminError> {
    let answered = raft_time::spawn_blocking(move || prompt(deed)).await;
    let consents = answered
        .map_err(io::Error::other)
        .flatten()
        .map_err(AdminError::Input)?;
    consents.then_some(()).ok_or(AdminError::Declined)
}

fn prompt(deed: &str) -> io::Result<bool> {
    eprint!("Type `{CONSENT}` to {deed}: ");
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    if !answer.ends_with('\n') {
        eprintln!();
    }
    Ok(answer.trim() == CONSENT)
}
