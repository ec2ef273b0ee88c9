//! Reads files with keys, options and certificates.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// Far above a bundle of all public authorities.
const BYTES_MAX: u64 = 4 << 20;

/// Reads a file that a setting names. A client may have chosen it, and a device has no end.
///
/// # Errors
/// It cannot be read, or is larger than 4 MiB.
pub fn read_small_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    if File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut content)? as u64 > BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "it is larger than 4 MiB"));
    }
    Ok(content)
}

#[cfg(feature = "cloud")]
pub(crate) fn read_small_text(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read_small_file(path)?).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_file_without_an_end_is_refused() {
        let error = super::read_small_file("/dev/zero").unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::FileTooLarge);
    }
}
