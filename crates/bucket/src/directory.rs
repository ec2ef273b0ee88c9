//! Objects as files below a directory, such as a network volume.
//!
//! The store never creates its root: without the root, the volume is taken to be unmounted. It
//! uses threads of its own, because a network volume can block for minutes.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kalda_env::{Clock as _, OsRng, Rng as _, SystemClock};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use tokio::runtime::{Builder, Runtime};

use crate::bucket::collect;
use crate::key::{self, UNFINISHED};
use crate::{Bucket, BucketError, Object, Pending, Scan, Upload};

const THREADS_MAX: usize = 8;
/// An unfinished file of this age was left by a process that died.
const ABANDONED_MS: i64 = 24 * 60 * 60 * 1000;
/// How often a write creates its directories, which a deletion can remove at the same time.
const ATTEMPTS_MAX: usize = 100;
const PAGE_LEN: usize = 1000;

#[derive(Clone, Debug)]
pub(crate) struct Directory {
    root: Root,
    threads: Arc<Threads>,
}

#[derive(Clone, Debug)]
struct Root(Arc<Path>);

/// A runtime of which only the blocking threads are used. They exist while there is work.
#[derive(Debug)]
struct Threads(Option<Runtime>);

/// A file that is being written under a temporary name. Dropping it removes that name.
#[derive(Debug)]
struct Unfinished {
    file: File,
    path: PathBuf,
    target: PathBuf,
    root: Root,
}

#[derive(Clone, Copy)]
enum Existing {
    Replace,
    Keep,
}

#[derive(Debug)]
struct FileUpload {
    directory: Directory,
    key: String,
    /// `None` after an error and after the end.
    file: Option<Unfinished>,
}

#[derive(Debug)]
struct FileScan {
    directory: Directory,
    prefix: String,
    /// The directories that are being read, the deepest last. `None` before the first page.
    open: Option<Vec<fs::ReadDir>>,
}

impl Directory {
    pub(crate) fn open(root: &Path) -> Result<Self, BucketError> {
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(THREADS_MAX)
            .thread_name("bucket")
            .build()
            .map_err(|error| BucketError::Unavailable(error.to_string()))?;
        Ok(Self { root: Root(root.into()), threads: Arc::new(Threads(Some(runtime))) })
    }

    /// Works on the file of a key.
    fn with<'a, T: Send + 'static>(
        &'a self,
        key: &'a str,
        work: impl FnOnce(&Root, &Path) -> io::Result<T> + Send + 'static,
    ) -> Pending<'a, T> {
        Box::pin(async move { self.run(key::check(key)?, work).await })
    }

    async fn run<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Root, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, BucketError> {
        let (root, key) = (self.root.clone(), key.to_owned());
        let runtime = self.threads.0.as_ref().expect("only drop takes the runtime");
        let done = runtime.spawn_blocking(move || {
            work(&root, &root.0.join(&key)).map_err(|error| root.explain(key, &error))
        });
        done.await.map_err(|error| BucketError::Unavailable(error.to_string()))?
    }

    fn write<'a>(&'a self, key: &'a str, content: Bytes, existing: Existing) -> Pending<'a, ()> {
        self.with(key, move |root, path| {
            let mut unfinished = Unfinished::begin(root, path)?;
            unfinished.file.write_all(&content)?;
            unfinished.finish(existing)
        })
    }
}

impl Bucket for Directory {
    fn read<'a>(&'a self, key: &'a str) -> Pending<'a, Bytes> {
        self.with(key, |_, path| fs::read(path).map(Bytes::from))
    }

    fn read_range<'a>(&'a self, key: &'a str, range: Range<u64>) -> Pending<'a, Bytes> {
        self.with(key, move |_, path| {
            let file = File::open(path)?;
            if size_of(&file.metadata()?)? < range.end {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let length = usize::try_from(range.end.saturating_sub(range.start));
            let mut content = vec![0; length.map_err(io::Error::other)?];
            file.read_exact_at(&mut content, range.start)?;
            Ok(content.into())
        })
    }

    fn size<'a>(&'a self, key: &'a str) -> Pending<'a, u64> {
        self.with(key, |_, path| size_of(&fs::metadata(path)?))
    }

    fn put<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        self.write(key, content, Existing::Replace)
    }

    fn create<'a>(&'a self, key: &'a str, content: Bytes) -> Pending<'a, ()> {
        self.write(key, content, Existing::Keep)
    }

    fn upload<'a>(&'a self, key: &'a str) -> Pending<'a, Box<dyn Upload>> {
        Box::pin(async move {
            let file = Some(self.with(key, Unfinished::begin).await?);
            Ok(Box::new(FileUpload { directory: self.clone(), key: key.to_owned(), file }) as _)
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Object>> {
        Box::pin(async move { collect(self.scan(prefix).await?).await })
    }

    fn scan<'a>(&'a self, prefix: &'a str) -> Pending<'a, Box<dyn Scan>> {
        Box::pin(async move {
            let prefix = key::check_prefix(prefix)?.to_owned();
            Ok(Box::new(FileScan { directory: self.clone(), prefix, open: None }) as _)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        self.with(key, |root, path| match fs::remove_file(path) {
            Ok(()) => root.sync_from(root.remove_empty_above(path)),
            Err(error) if is_absent(&error) => root.check(),
            Err(error) => Err(error),
        })
    }
}

impl Scan for FileScan {
    fn page(&mut self) -> Pending<'_, Option<Vec<Object>>> {
        Box::pin(async move {
            if self.open.as_ref().is_some_and(Vec::is_empty) {
                return Ok(None);
            }
            let open = self.open.take();
            let work = move |root: &Root, top: &Path| {
                let mut open = match open {
                    Some(open) => open,
                    None => unless_absent(fs::read_dir(top))?.into_iter().collect(),
                };
                Ok((root.page(&mut open)?, open))
            };
            let (objects, open) = self.directory.run(&self.prefix, work).await?;
            self.open = Some(open);
            Ok(Some(objects))
        })
    }
}

impl Upload for FileUpload {
    fn add(&mut self, part: Bytes) -> Pending<'_, ()> {
        Box::pin(async move {
            let mut unfinished = self.file.take().ok_or_else(|| key::ended(&self.key))?;
            let work = move |_: &Root, _: &Path| {
                unfinished.file.write_all(&part)?;
                // Else the last sync would write the whole object at once, and delay other writers.
                unfinished.file.sync_data().map(|()| unfinished)
            };
            self.file = Some(self.directory.with(&self.key, work).await?);
            Ok(())
        })
    }

    fn finish(&mut self) -> Pending<'_, ()> {
        Box::pin(async move {
            let unfinished = self.file.take().ok_or_else(|| key::ended(&self.key))?;
            self.directory.with(&self.key, |_, _| unfinished.finish(Existing::Replace)).await
        })
    }

    fn abort(&mut self) -> Pending<'_, ()> {
        let unfinished = self.file.take();
        self.directory.with(&self.key, |_, _| {
            drop(unfinished);
            Ok(())
        })
    }
}

impl Drop for FileUpload {
    fn drop(&mut self) {
        if let (Some(unfinished), Some(runtime)) = (self.file.take(), &self.directory.threads.0) {
            runtime.spawn_blocking(|| drop(unfinished));
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // An event loop must not wait for the threads.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Unfinished {
    fn begin(root: &Root, target: &Path) -> io::Result<Self> {
        let mut random = [0; 16];
        OsRng.fill(&mut random);
        let path = target.with_file_name(format!("{UNFINISHED}{:x}", u128::from_be_bytes(random)));
        for _ in 0..ATTEMPTS_MAX {
            root.check()?;
            match root.create_above(&path).and_then(|()| File::create_new(&path)) {
                Ok(file) => {
                    return Ok(Self { file, path, target: target.to_owned(), root: root.clone() });
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(of_write(error)),
            }
        }
        Err(io::Error::other("its directory is removed again and again"))
    }

    fn finish(self, existing: Existing) -> io::Result<()> {
        self.file.sync_all()?;
        let (from, to) = (&self.path, &self.target);
        match existing {
            Existing::Replace => fs::rename(from, to),
            Existing::Keep => match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
                // NFS does not know the flag. A link is as atomic.
                Err(Errno::INVAL | Errno::NOSYS) => fs::hard_link(from, to),
                renamed => renamed.map_err(Into::into),
            },
        }
        .map_err(of_write)?;
        self.root.sync_from(to.parent().unwrap_or(to))
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        // A file that remains is invisible, and a later listing removes it.
        if fs::remove_file(&self.path).is_ok() {
            self.root.remove_empty_above(&self.path);
        }
    }
}

impl Root {
    fn check(&self) -> io::Result<()> {
        if fs::metadata(&self.0)?.is_dir() { Ok(()) } else { Err(ErrorKind::NotADirectory.into()) }
    }

    fn explain(&self, key: String, error: &io::Error) -> BucketError {
        let root = self.0.display();
        if self.check().is_err_and(|error| is_absent(&error)) {
            return BucketError::Unavailable(format!("the directory {root} does not exist"));
        }
        let text = format!("{root}/{key}: {error}");
        match error.kind() {
            _ if is_absent(error) => BucketError::Missing(key),
            ErrorKind::UnexpectedEof => BucketError::Short(key),
            ErrorKind::AlreadyExists => BucketError::Exists(key),
            ErrorKind::PermissionDenied
            | ErrorKind::ReadOnlyFilesystem
            | ErrorKind::InvalidFilename
            | ErrorKind::InvalidInput => BucketError::Refused(text),
            _ => BucketError::Unavailable(text),
        }
    }

    /// The directories between a file and the root, the deepest first.
    fn above<'a>(&self, file: &'a Path) -> Vec<&'a Path> {
        file.ancestors().skip(1).take_while(|directory| **directory != *self.0).collect()
    }

    fn create_above(&self, file: &Path) -> io::Result<()> {
        for directory in self.above(file).into_iter().rev() {
            match fs::create_dir(directory) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the deepest directory that remains.
    fn remove_empty_above<'a>(&'a self, file: &'a Path) -> &'a Path {
        let remaining = self.above(file).into_iter().find(|it| fs::remove_dir(it).is_err());
        remaining.unwrap_or(&self.0)
    }

    /// Syncs a directory and all above it: another thread may have created them just now.
    fn sync_from(&self, deepest: &Path) -> io::Result<()> {
        for directory in deepest.ancestors().take_while(|it| it.starts_with(&self.0)) {
            match File::open(directory) {
                Ok(directory) => directory.sync_all()?,
                Err(error) if is_absent(&error) => self.check()?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn page(&self, open: &mut Vec<fs::ReadDir>) -> io::Result<Vec<Object>> {
        let (now_ms, mut objects) = (SystemClock::new().wall_ms().0, Vec::new());
        while let Some(deepest) = open.last_mut().filter(|_| objects.len() < PAGE_LEN) {
            let Some(entry) = unless_absent(deepest.next().transpose())?.flatten() else {
                open.pop();
                continue;
            };
            let Some(metadata) = unless_absent(entry.metadata())? else { continue };
            let path = entry.path();
            let modified_ms = metadata.mtime() * 1000 + metadata.mtime_nsec() / 1_000_000;
            let key = path.strip_prefix(&self.0).ok().and_then(Path::to_str);
            if entry.file_name().to_string_lossy().starts_with(UNFINISHED) {
                if now_ms - modified_ms > ABANDONED_MS {
                    // A reader may lack the right to remove it.
                    let _kept = fs::remove_file(&path);
                }
            } else if metadata.is_dir() {
                open.extend(unless_absent(fs::read_dir(&path))?);
            } else if let Some(key) = key.filter(|_| metadata.is_file()) {
                objects.push(Object { key: key.to_owned(), size: metadata.len(), modified_ms });
            }
        }
        self.check()?;
        Ok(objects)
    }
}

fn size_of(metadata: &fs::Metadata) -> io::Result<u64> {
    if metadata.is_file() { Ok(metadata.len()) } else { Err(ErrorKind::IsADirectory.into()) }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
}

fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_absent(&error) => Ok(None),
        other => other.map(Some),
    }
}

/// A failed write must not read as a missing object.
fn of_write(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::NotFound => io::Error::other(error),
        _ if is_absent(&error) => io::Error::new(ErrorKind::InvalidInput, error),
        _ => error,
    }
}
