//! The token that a node presents to join a cluster.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::digest::Digest;
use crate::ids::{TokenId, parse_hex};

/// What a token's text begins with, so that it is recognised where it should not lie.
const PREFIX: &str = "hfjoin-";

/// A token as its holder has it: `hfjoin-<id>-<secret>`. The state knows the id and a digest of the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Names it to operators and in the log.
    pub id: TokenId,
    secret: [u8; 32],
}

impl JoinToken {
    /// A token of freshly drawn bytes.
    pub const fn from_drawn(id: [u8; 16], secret: [u8; 32]) -> Self {
        Self {
            id: TokenId(id),
            secret,
        }
    }

    /// The stored hash of the secret. The secret has 256 random bits, so it cannot be recovered from the hash.
    pub fn digest(&self) -> Digest {
        let mut hash = Sha256::new();
        hash.update(b"holdfast/join-token/1");
        hash.update(self.id.as_bytes());
        hash.update(self.secret);
        Digest(hash.finalize().into())
    }

    /// The text that is handed to the instance. A secret.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}-{}", self.id, hex::encode(self.secret))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "JoinToken({})", self.id)
    }
}

/// A text that is no token. Does not repeat it: it may be a secret all the same.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("invalid join token: expected the format hfjoin-DIGITS-DIGITS")]
pub struct InvalidToken;

impl FromStr for JoinToken {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(InvalidToken)?;
        let (id, secret) = digits.split_once('-').ok_or(InvalidToken)?;
        Ok(Self {
            id: TokenId(parse_hex(id).ok_or(InvalidToken)?),
            secret: parse_hex(secret).ok_or(InvalidToken)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_reads_back_and_is_not_shown_by_accident() {
        let token = JoinToken::from_drawn([0xab; 16], [0xcd; 32]);
        let text = token.reveal();
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        assert!(!format!("{token:?}").contains("cdcd"));
        for wrong in [
            "",
            "hfjoin-",
            &text[1..],
            &text[..text.len() - 1],
            &text.to_uppercase(),
        ] {
            assert_eq!(wrong.parse::<JoinToken>(), Err(InvalidToken), "{wrong}");
        }
    }

    #[test]
    fn digests_tell_secrets_and_ids_apart() {
        let digest = |id, secret| JoinToken::from_drawn([id; 16], [secret; 32]).digest();
        assert_eq!(digest(1, 1), digest(1, 1));
        assert_ne!(digest(1, 1), digest(1, 2));
        assert_ne!(digest(1, 1), digest(2, 1));
    }
}
