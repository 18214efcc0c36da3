//! Asks before something is done that cannot be taken back.

use std::io::{self, BufRead, Write};

use super::AdminError;

/// What an admin types to go on.
const CONSENT: &str = "yes";

/// Returns once somebody is there and consents to `deed`. The connection to the node lives on meanwhile.
pub(super) async fn obtain(deed: &'static str) -> Result<(), AdminError> {
    let answered = tokio::task::spawn_blocking(move || ask(deed)).await;
    let consents = answered
        .map_err(io::Error::other)
        .flatten()
        .map_err(AdminError::Input)?;
    consents.then_some(()).ok_or(AdminError::Declined)
}

fn ask(deed: &str) -> io::Result<bool> {
    eprint!("Type `{CONSENT}` to {deed}: ");
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    if !answer.ends_with('\n') {
        eprintln!();
    }
    Ok(answer.trim() == CONSENT)
}
