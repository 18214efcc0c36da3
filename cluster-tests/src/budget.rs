//! The number of faults a test injects: a few by default, or the value of an environment variable in a campaign.

/// The number that a variable names, or the ordinary one.
///
/// # Panics
/// The variable holds no number.
pub fn budget(variable: &str, ordinary: u64) -> u64 {
    match std::env::var(variable) {
        Ok(text) => text
            .parse()
            .unwrap_or_else(|_| panic!("{variable} is a number, not {text:?}")),
        Err(_) => ordinary,
    }
}
