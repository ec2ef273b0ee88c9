//! Appends to logs whose last pages the kernel has evicted.

use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use kalda_env::blocking::Context;
use kalda_env::disk::{Entry, Space};
use kalda_env::{Disk, DiskFile, FsDisk, OpenMode};
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;

use crate::client::batch;
use crate::cluster::replicas::{await_leader, create_on, produce};
use crate::cluster::rig::{Cluster, free_port};

#[test]
fn no_event_loop_reads_the_evicted_end_of_a_log_for_an_append() {
    let disk = Arc::new(EvictingDisk::default());
    let cluster = Cluster::start_on(Arc::clone(&disk) as Arc<dyn Disk>, free_port(), 3, &[]);
    create_on(&cluster, "t", &[1, 2, 3], &[]);
    let mut client = cluster.client(await_leader(&cluster, 0, "t", 3));
    assert_eq!(produce(&mut client, "t", -1, batch(["first"])), (ErrorCode::None, 0));

    let pages = disk.pages.lock().clone();
    pages.iter().for_each(|page| *page.lock() = Page::Evicted);
    assert_eq!(produce(&mut client, "t", -1, batch(["second"])), (ErrorCode::None, 1));
    let pages = Vec::from_iter(pages.iter().map(|page| *page.lock()));
    assert_eq!(pages, [Page::ReadBy(Context::Worker); 3]);
}

/// The only page of a small segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Page {
    Cached,
    Evicted,
    ReadBy(Context),
}

/// The real disk, with an imitated page cache for the segments of `t-0`.
#[derive(Debug, Default)]
struct EvictingDisk {
    pages: Mutex<Vec<Arc<Mutex<Page>>>>,
}

#[derive(Debug)]
struct Segment {
    file: Arc<dyn DiskFile>,
    page: Arc<Mutex<Page>>,
}

impl Disk for EvictingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = FsDisk.open(path, mode)?;
        if !path.ends_with("t-0/00000000000000000000.log") {
            return Ok(file);
        }
        let page = Arc::new(Mutex::new(Page::Cached));
        self.pages.lock().push(Arc::clone(&page));
        Ok(Arc::new(Segment { file, page }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        FsDisk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        FsDisk.list(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        FsDisk.len(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        FsDisk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        FsDisk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        FsDisk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        FsDisk.sync_dir(path)
    }

    fn sync_filesystem(&self, path: &Path) -> io::Result<()> {
        FsDisk.sync_filesystem(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        FsDisk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn DiskFile>>> {
        FsDisk.lock(path)
    }
}

impl Segment {
    fn touch(&self) {
        let mut page = self.page.lock();
        if *page == Page::Evicted {
            *page = Page::ReadBy(Context::current());
        }
    }
}

impl DiskFile for Segment {
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize> {
        self.touch();
        self.file.read_at(bytes, position)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.touch();
        self.file.write_all_at(bytes, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn is_cached(&self, _position: u64) -> bool {
        *self.page.lock() != Page::Evicted
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.as_fd()
    }
}
