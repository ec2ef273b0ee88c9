//! Appends to logs whose pages the kernel has evicted, and fetches from them. The same disk can delay a sync.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use kalda_env::blocking::Context;
use kalda_env::disk::{Entry, Space};
use kalda_env::{Disk, DiskFile, FsDisk, OpenMode};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;
use kalda_protocol::messages::elect_leaders::ElectLeadersRequest;
use kalda_protocol::messages::fetch::FetchRequest;
use kalda_protocol::messages::produce::ProduceRequest;
use parking_lot::{Condvar, Mutex};

use crate::broker::quotas::{OF_TEST, SHORT_WINDOW, set_quota_at};
use crate::client::{batch, fetch_request, only, produce_request};
use crate::cluster::replicas::{await_leader, create_on, move_to, produce};
use crate::cluster::rig::{Cluster, await_some, free_port};

#[test]
fn no_event_loop_reads_the_evicted_end_of_a_log_for_an_append() {
    let (cluster, pages) = with_evicted_log(&[1, 2, 3], Duration::ZERO);
    assert_eq!(produce(&mut cluster.client(0), "t", -1, batch(["v"])), (ErrorCode::None, 1));
    let states = Vec::from_iter(pages.iter().map(|page| *page.state.lock()));
    assert_eq!(states, [State::ReadBy(Context::Worker); 3]);
}

#[test]
fn the_wait_for_a_page_does_not_count_against_the_request_quota() {
    let (cluster, pages) = with_evicted_log(&[1], Duration::from_secs(2));
    set_quota_at(cluster.address(0).parse().unwrap(), OF_TEST, "request_percentage", 50.0);
    let response = cluster.client(0).call(9, &produce_request("t", 0, 1, batch(["v"])));
    assert_eq!(*pages[0].state.lock(), State::ReadBy(Context::Worker));
    assert_eq!(response.throttle_time_ms, 0);
}

#[test]
fn a_request_stops_waiting_for_a_page_when_another_broker_leads() {
    let (cluster, pages) = with_evicted_log(&[1, 2], Duration::from_secs(120));
    let mut client = cluster.client(0);
    client.send(9, &produce_request("t", 0, -1, batch(["v"]))).unwrap();
    let page = elect_another_during_a_read(&cluster, &pages);
    let response = client.receive::<ProduceRequest>(9).unwrap();
    let error_code = response.responses[0].partition_responses[0].error_code;
    assert_eq!(error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(*page.state.lock(), State::Reading);
    page.arrival.notify_all();
}

#[test]
fn a_follower_copies_its_other_partitions_while_the_read_of_a_page_hangs() {
    let (cluster, pages) = with_evicted_log(&[1, 2], Duration::from_secs(120));
    let of_leader = |page: &&Arc<Page>| page.path.starts_with(cluster.home(0));
    *pages.iter().find(of_leader).unwrap().state.lock() = State::Cached;
    // It has no page yet, as if it were on another disk.
    create_on(&cluster, "u", &[1, 2], &[("min.insync.replicas", "2")]);
    assert_eq!(await_leader(&cluster, 0, "u", 2), 0);

    let mut waiting = cluster.client(0);
    let request =
        ProduceRequest { timeout_ms: 60_000, ..produce_request("t", 0, -1, batch(["v"])) };
    waiting.send(9, &request).unwrap();
    let is_read = |page: &&Arc<Page>| *page.state.lock() == State::Reading;
    let page = await_some("the read of the page", || pages.iter().find(is_read));
    assert_eq!(produce(&mut cluster.client(0), "u", -1, batch(["v"])), (ErrorCode::None, 0));
    assert_eq!(*page.state.lock(), State::Reading);

    page.arrival.notify_all();
    let response = waiting.receive::<ProduceRequest>(9).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    let size = |page: &Arc<Page>| FsDisk.len(&page.path).unwrap();
    assert_eq!(size(&pages[0]), size(&pages[1]));
}

#[test]
fn no_log_is_probed_while_a_page_of_its_directory_is_read() {
    let (cluster, pages) = with_evicted_log(&[1], Duration::from_secs(120));
    create_on(&cluster, "unprobed", &[1], &[]);
    assert_eq!(await_leader(&cluster, 0, "unprobed", 1), 0);
    let append = || produce(&mut cluster.client(0), "unprobed", -1, batch(["v"]));
    assert_eq!(append(), (ErrorCode::None, 0));

    let mut waiting = cluster.client(0);
    waiting.send(9, &produce_request("t", 0, -1, batch(["v"]))).unwrap();
    await_some("the read of the page", || (*pages[0].state.lock() == State::Reading).then_some(()));
    assert_eq!(append(), (ErrorCode::None, 1));
    assert_eq!(pages[0].other_probes.load(Ordering::Relaxed), 0);
    pages[0].arrival.notify_all();
}

#[test]
fn no_event_loop_reads_an_evicted_page_for_a_fetch() {
    let (cluster, pages) = with_evicted_log(&[1], Duration::from_secs(2));
    set_quota_at(cluster.address(0).parse().unwrap(), OF_TEST, "request_percentage", 50.0);
    let response = cluster.client(0).call(12, &fetch_request("t", 0, 0));
    assert_eq!(*pages[0].state.lock(), State::ReadBy(Context::Worker));
    assert_eq!(response.throttle_time_ms, 0);
    assert_eq!(only(response).records.unwrap().len(), batch(["v"]).len());

    // The broker checks the records of an offset that is read a third time.
    for _ in 0..3 {
        *pages[0].state.lock() = State::Evicted { read_time: Duration::ZERO };
        assert_eq!(cluster.client(0).read_all("t", 0, 0).len(), 1);
        assert_eq!(*pages[0].state.lock(), State::ReadBy(Context::Worker));
    }
    assert!(!pages[0].has_blocked_loop.load(Ordering::Relaxed));
}

#[test]
fn a_fetch_stops_waiting_for_a_page_when_another_broker_leads() {
    let (cluster, pages) = with_evicted_log(&[1, 2], Duration::from_secs(120));
    let mut client = cluster.client(0);
    // From version 11 on, a follower would serve it.
    client.send(10, &fetch_request("t", 0, 0)).unwrap();
    let page = elect_another_during_a_read(&cluster, &pages);
    let response = only(client.receive::<FetchRequest>(10).unwrap());
    assert_eq!(response.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(*page.state.lock(), State::Reading);
    page.arrival.notify_all();
}

#[test]
fn a_deleted_log_is_kept_however_long_its_last_flush_takes() {
    let (cluster, pages) = with_evicted_log(&[1], Duration::ZERO);
    *pages[0].next_sync_time.lock() = Some(Duration::from_secs(6));
    let mut producer = cluster.client(0);
    // The journal takes only small batches.
    producer.send(9, &produce_request("t", 0, -1, batch([vec![0; 1_000_000]]))).unwrap();
    await_some("the sync", || pages[0].next_sync_time.lock().is_none().then_some(()));
    let topic_names = vec!["t".to_owned()];
    let deletion = DeleteTopicsRequest { topic_names, timeout_ms: 20_000, ..Default::default() };
    assert_eq!(cluster.client(0).call(5, &deletion).responses[0].error_code, 0);
    let log_directory = pages[0].path.ancestors().nth(2).unwrap();
    await_some("the kept log", || {
        let mut all = std::fs::read_dir(log_directory).unwrap().flatten();
        all.find(|entry| entry.path().join("kalda-deleted").exists())
    });
}

/// Returns the page that is being read.
fn elect_another_during_a_read<'a>(cluster: &Cluster, pages: &'a [Arc<Page>]) -> &'a Page {
    let is_read = |page: &&Arc<Page>| *page.state.lock() == State::Reading;
    let page = await_some("the read of the page", || pages.iter().find(is_read));
    move_to(cluster, "t", &[2, 1]);
    let all = ElectLeadersRequest { topic_partitions: None, ..ElectLeadersRequest::default() };
    assert_eq!(cluster.client(0).call(2, &all).error_code, 0);
    page
}

/// Starts these brokers with a record in `t-0`, which the first one leads. Returns the page of each replica.
fn with_evicted_log(brokers: &[i32], read_time: Duration) -> (Cluster, Vec<Arc<Page>>) {
    let disk = Arc::new(EvictingDisk::default());
    let cluster = Cluster::start_on(
        Arc::clone(&disk) as Arc<dyn Disk>,
        free_port(),
        brokers.len(),
        &SHORT_WINDOW,
    );
    // The records have old timestamps, and a roll would end the need for the page.
    create_on(&cluster, "t", brokers, &[("segment.ms", &i64::MAX.to_string())]);
    assert_eq!(await_leader(&cluster, 0, "t", brokers.len()), 0);
    assert_eq!(produce(&mut cluster.client(0), "t", -1, batch(["v"])), (ErrorCode::None, 0));
    let pages = Vec::from_iter(disk.pages.lock().values().cloned());
    pages.iter().for_each(|page| *page.state.lock() = State::Evicted { read_time });
    (cluster, pages)
}

/// The only page of a small segment.
#[derive(Debug, Default)]
struct Page {
    path: PathBuf,
    state: Mutex<State>,
    /// Whether an event loop has needed it during a read.
    has_blocked_loop: AtomicBool,
    /// Ends a read before its time.
    arrival: Condvar,
    /// How often the segment of `unprobed-0` was probed.
    other_probes: Arc<AtomicU32>,
    /// How long the next sync of the segment takes.
    next_sync_time: Mutex<Option<Duration>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    #[default]
    Cached,
    Evicted {
        read_time: Duration,
    },
    Reading,
    ReadBy(Context),
}

impl Page {
    fn touch(&self) {
        let mut state = self.state.lock();
        if *state == State::Reading && Context::current() == Context::EventLoop {
            self.has_blocked_loop.store(true, Ordering::Relaxed);
        }
        if let State::Evicted { read_time } = *state {
            *state = State::Reading;
            self.arrival.wait_for(&mut state, read_time);
            *state = State::ReadBy(Context::current());
        }
    }
}

/// The real disk, with an imitated page cache for the segments of `t-0`.
#[derive(Debug, Default)]
struct EvictingDisk {
    pages: Mutex<BTreeMap<PathBuf, Arc<Page>>>,
    other_probes: Arc<AtomicU32>,
}

#[derive(Debug)]
struct Segment {
    file: Arc<dyn DiskFile>,
    page: Arc<Page>,
    is_other: bool,
}

impl Disk for EvictingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = FsDisk.open(path, mode)?;
        if path.ends_with("unprobed-0/00000000000000000000.log") {
            let page = Page { other_probes: Arc::clone(&self.other_probes), ..Page::default() };
            return Ok(Arc::new(Segment { file, page: Arc::new(page), is_other: true }));
        }
        if !path.ends_with("t-0/00000000000000000000.log") {
            return Ok(file);
        }
        let new = || {
            Arc::new(Page {
                path: path.to_owned(),
                other_probes: Arc::clone(&self.other_probes),
                ..Page::default()
            })
        };
        let page = Arc::clone(self.pages.lock().entry(path.to_owned()).or_insert_with(new));
        Ok(Arc::new(Segment { file, page, is_other: false }))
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

impl DiskFile for Segment {
    fn read_at(&self, bytes: &mut [u8], position: u64) -> io::Result<usize> {
        self.page.touch();
        self.file.read_at(bytes, position)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.page.touch();
        self.file.write_all_at(bytes, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut sync_time = self.page.next_sync_time.lock();
        if let Some(time) = sync_time.take() {
            self.page.arrival.wait_for(&mut sync_time, time);
        }
        drop(sync_time);
        self.file.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn is_cached(&self, _position: u64) -> bool {
        self.page.other_probes.fetch_add(self.is_other.into(), Ordering::Relaxed);
        matches!(*self.page.state.lock(), State::Cached | State::ReadBy(_))
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.as_fd()
    }
}
