//! The sessions of single sign-on roles.

use crate::codec::record;
use crate::digest::Digest;

record! {
    /// Renews the stamp of a role, which ends its sessions.
    pub struct RevokeRoleSessions {
        /// Rejected if the settings have no stamp for this role.
        1 => role: Digest,
    }
}

impl RevokeRoleSessions {
    /// The command for the role with this digest.
    #[must_use]
    pub fn new(role: Digest) -> Self {
        Self { role }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::RoleStamp;
    use crate::{Command, MillisUtc, Record};

    #[test]
    fn encoding_is_stable() {
        let role = Digest([1; 32]);
        let command = Command::RevokeRoleSessions(RevokeRoleSessions::new(role));
        assert_eq!(hex::encode(command.encode()), format!("f20a220a20{role}"));
        assert_eq!(Command::decode(command.encode()).unwrap(), command);
        let stamp = RoleStamp::new(role, 2, MillisUtc(3));
        assert_eq!(hex::encode(stamp.encode()), format!("0a20{role}10021803"));
    }
}
