//! `kalda.log`, the log of a background process. It is in a log directory, so it must not fill that disk.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek as _, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// The size at which the lines move to `kalda.log.1`, and replace those there.
const BYTES_MAX: u64 = 16 << 20;

/// A file that takes whole lines.
pub(super) struct LogFile {
    file: File,
    older: PathBuf,
}

impl LogFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
        Ok(Self { file, older: path.with_added_extension("1") })
    }

    /// Copies and does not rename, because the standard error of the process is the same file.
    fn copy_newest(&mut self, len: u64) -> io::Result<u64> {
        // Earlier releases have left files of any size.
        self.file.seek(SeekFrom::Start(len.saturating_sub(BYTES_MAX)))?;
        io::copy(&mut self.file, &mut File::create(&self.older)?)
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let len = self.file.metadata()?.len();
        if len + line.len() as u64 > BYTES_MAX {
            // On a full disk, the new lines matter more than the old ones.
            let _no_room = self.copy_newest(len);
            self.file.set_len(0)?;
        }
        self.file.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn two_files_keep_the_newest_lines() {
        let dir = tempfile::tempdir().unwrap();
        let (path, older) = (dir.path().join("kalda.log"), dir.path().join("kalda.log.1"));
        let mut log = LogFile::open(&path).unwrap();
        let mut errors = OpenOptions::new().append(true).open(&path).unwrap();
        let line = |letter: u8| vec![letter; BYTES_MAX as usize / 2];
        for letter in *b"abcde" {
            log.write_all(&line(letter)).unwrap();
        }
        errors.write_all(b"a panic").unwrap();
        assert!(fs::read(&older).unwrap() == [line(b'c'), line(b'd')].concat());
        assert!(fs::read(&path).unwrap() == [line(b'e'), b"a panic".to_vec()].concat());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn only_the_end_of_a_larger_file_stays() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("kalda.log");
        File::create(&path).unwrap().set_len(100 * BYTES_MAX).unwrap();
        OpenOptions::new().append(true).open(&path).unwrap().write_all(b"last\n").unwrap();
        LogFile::open(&path).unwrap().write_all(b"new\n").unwrap();
        let older = fs::read(dir.path().join("kalda.log.1")).unwrap();
        assert!(older.len() as u64 == BYTES_MAX && older.ends_with(b"last\n"));
        assert_eq!(fs::read(&path).unwrap(), b"new\n");
    }
}
