//! Compresses and protects what a backup stores.
//!
//! With a key, the form is a random salt and AES-256-GCM under a key that HKDF derives from that
//! salt, so no key encrypts twice. Without one, it is the content and a CRC-32C. Both cover the
//! place in the store, so that content cannot be swapped.

use std::path::Path;

use kalda_env::{OsRng, Rng as _};
use kalda_records::compression::{compress, decompress};
use kalda_records::{Compression, crc32c};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};

use crate::error::refuse;
use crate::{Error, Result};

const SECRET_BYTES_MIN: usize = 32;
const SALT_BYTES: usize = 32;
const PLAIN_BYTES_MAX: usize = i32::MAX as usize;

/// The secret with which backups are encrypted.
#[derive(Clone)]
pub struct Key(Vec<u8>);

impl Key {
    /// Takes a random secret. White space around it does not count.
    ///
    /// # Errors
    /// It is too short.
    pub fn new(secret: &[u8]) -> Result<Self> {
        let secret = secret.trim_ascii();
        if secret.len() < SECRET_BYTES_MIN {
            return refuse(
                "a key needs at least 32 random characters; `openssl rand -base64 32` prints one",
            );
        }
        Ok(Self(secret.to_vec()))
    }

    /// Reads the secret from a file.
    ///
    /// # Errors
    /// The file cannot be read, or the secret is too short.
    pub fn of_file(path: &Path) -> Result<Self> {
        match kalda_bucket::read_small_file(path) {
            Ok(secret) => Self::new(&secret),
            Err(error) => refuse(format!("{} cannot be read: {error}", path.display())),
        }
    }

    fn derive(&self, salt: &[u8]) -> (LessSafeKey, Nonce) {
        let secret = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let key = secret.expand(&[b"kalda backup 1"], &AES_256_GCM).expect("the key is short");
        (LessSafeKey::new(key.into()), Nonce::assume_unique_for_key([0; 12]))
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Key")
    }
}

pub(crate) fn seal(key: Option<&Key>, place: &str, plain: &[u8]) -> Result<Vec<u8>> {
    if plain.len() > PLAIN_BYTES_MAX {
        return refuse(format!("{place} would be larger than 2 GiB"));
    }
    let mut sealed = Vec::new();
    compress(Compression::Zstd, Some(1), plain, &mut sealed)
        .map_err(|error| Error::Refused(format!("{place} cannot be compressed: {error}")))?;
    let Some(key) = key else {
        sealed.extend(checksum(place, &sealed));
        return Ok(sealed);
    };
    let mut salt = [0; SALT_BYTES];
    OsRng.fill(&mut salt);
    let (key, nonce) = key.derive(&salt);
    key.seal_in_place_append_tag(nonce, Aad::from(place), &mut sealed).expect("it is below 64 GiB");
    sealed.extend(salt);
    Ok(sealed)
}

pub(crate) fn open(key: Option<&Key>, place: &str, sealed: &[u8]) -> Result<Vec<u8>> {
    let changed = || Error::damaged(place, "its content has changed");
    let expand = |content: &[u8]| {
        decompress(Compression::Zstd, content, PLAIN_BYTES_MAX)
            .map_err(|it| Error::damaged(place, it))
    };
    let Some(key) = key else {
        let (content, stored) = sealed.split_last_chunk().ok_or_else(changed)?;
        return if checksum(place, content) == *stored { expand(content) } else { Err(changed()) };
    };
    let (content, salt) = sealed.split_last_chunk::<SALT_BYTES>().ok_or_else(changed)?;
    let ((key, nonce), mut content) = (key.derive(salt), content.to_vec());
    expand(key.open_in_place(nonce, Aad::from(place), &mut content).map_err(|_| changed())?)
}

fn checksum(place: &str, content: &[u8]) -> [u8; 4] {
    (crc32c(place.as_bytes()) ^ crc32c(content)).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_change_of_content_place_or_key_is_noticed() {
        let (right, wrong) = (Key::new(&[b'a'; 32]).unwrap(), Key::new(&[b'b'; 32]).unwrap());
        for key in [None, Some(&right)] {
            let sealed = seal(key, "here", b"a secret").unwrap();
            assert_eq!(open(key, "here", &sealed).unwrap(), b"a secret");
            assert_eq!(sealed.windows(6).any(|it| it == b"secret"), key.is_none());
            assert!(open(key, "there", &sealed).is_err());
            assert!(open(Some(&wrong), "here", &sealed).is_err());
            for at in 0..sealed.len() {
                let mut flipped = sealed.clone();
                flipped[at] ^= 4;
                assert!(open(key, "here", &flipped).is_err());
                assert!(open(key, "here", &sealed[..at]).is_err());
            }
        }
        assert!(Key::new(b"password\n").is_err());
    }
}
