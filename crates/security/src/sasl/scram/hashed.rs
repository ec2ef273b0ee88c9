//! A user with a hashed password, as text for a settings file: `NAME:` and the syntax of RFC 5803. Whoever reads the
//! text cannot log in with it.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::credential::{ScramCredential, check_iterations};
use crate::sasl::{Mechanism, ScramMechanism};

/// A user and its credential for one mechanism.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HashedUser {
    /// The name, without `User:`.
    pub name: String,
    /// The mechanism with which it logs in.
    pub mechanism: ScramMechanism,
    /// What the cluster stores.
    pub credential: ScramCredential,
}

/// The text is no [`HashedUser`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("not of the form NAME:MECHANISM$ITERATIONS:SALT$STORED_KEY:SERVER_KEY")]
pub struct InvalidHashedUser;

impl fmt::Display for HashedUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ScramCredential { salt, stored_key, server_key, iterations } = &self.credential;
        let [salt, stored, server] =
            [salt, stored_key, server_key].map(|bytes| STANDARD.encode(bytes));
        write!(f, "{}:{}${iterations}:{salt}${stored}:{server}", self.name, self.mechanism.name())
    }
}

impl FromStr for HashedUser {
    type Err = InvalidHashedUser;

    fn from_str(text: &str) -> Result<Self, InvalidHashedUser> {
        parse(text).ok_or(InvalidHashedUser)
    }
}

fn parse(text: &str) -> Option<HashedUser> {
    let mut pairs = text.rsplitn(3, '$').map(|pair| pair.rsplit_once(':'));
    let ((stored, server), (iterations, salt)) = (pairs.next()??, pairs.next()??);
    let (name, mechanism) = pairs.next()??;
    let Ok(Mechanism::Scram(mechanism)) = mechanism.parse() else { return None };
    let decode = |part: &str| STANDARD.decode(part).ok().map(Bytes::from);
    let key = |part| decode(part).filter(|key| key.len() == mechanism.hash(b"").as_ref().len());
    let credential = ScramCredential {
        salt: decode(salt)?,
        stored_key: key(stored)?,
        server_key: key(server)?,
        iterations: iterations.parse().ok().filter(|count| check_iterations(*count).is_ok())?,
    };
    (!name.is_empty()).then(|| HashedUser { name: name.to_owned(), mechanism, credential })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_text_is_read() {
        let mechanism = ScramMechanism::Sha512;
        let credential = ScramCredential::from_password(mechanism, "secret", &b"salt"[..], 4096);
        let user = HashedUser { name: "a:b$c".to_owned(), mechanism, credential };
        let text = user.to_string();
        assert_eq!(text.parse(), Ok(user));
        let cut = text[..text.len() - 4].to_owned();
        for wrong in
            [cut, text.replacen("512", "256", 1), text.replacen("4096", "1", 1), "a".into()]
        {
            assert_eq!(wrong.parse::<HashedUser>(), Err(InvalidHashedUser));
        }
    }
}
