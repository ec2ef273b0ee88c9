//! The writes and syncs of the bare broker. They are Kalda's, without indexes, headers and checksums.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kalda_protocol::messages::produce::PartitionProduceData;
use tempfile::TempDir;

use super::choice::Choice;
use super::growing::GrowingJournal;
use crate::Outcome;

/// As in Kalda, a checkpoint begins when half of the journal is used, or after some time.
const HALF_BYTES: u64 = 128 << 20;
pub(super) const CHECKPOINT: Duration = Duration::from_secs(20);

/// It is dropped when its records are durable. A message means that the disk has failed.
pub(super) type Waiter = mpsc::Sender<()>;

/// How records become durable.
#[derive(Clone, Copy, Debug)]
pub(in crate::defaults) enum Route {
    /// One thread copies them to a file whose blocks exist, and syncs that.
    Journal,
    /// The same, but that thread also fills the file with zeros first.
    NewJournal,
    /// Each segment has a thread that syncs it.
    Direct,
    /// Either, by the size of the new records, as in Kalda.
    Mixed,
}

/// The segments of a topic. Dropping it removes them, and ends its threads.
pub(super) struct Logs {
    segments: Arc<[File]>,
    route: Route,
    /// That of the journal, or one for each segment.
    queues: Vec<mpsc::Sender<Job>>,
    _home: TempDir,
}

pub(super) struct Job {
    pub(super) batches: Vec<Batch>,
    pub(super) waiter: Waiter,
    pub(super) _lanes: Vec<Arc<()>>,
}

pub(super) struct Batch {
    pub(super) segment: usize,
    pub(super) bytes: Bytes,
}

impl Job {
    pub(super) fn new(batches: Vec<Batch>, waiter: Waiter) -> Self {
        Self { batches, waiter, _lanes: Vec::new() }
    }
}

struct Journal {
    file: File,
    segments: Arc<[File]>,
    group: Vec<u8>,
    /// The start of the half that is in use, how much of it is used, and since when.
    half: u64,
    used: u64,
    begun: Instant,
    /// Frees the other half.
    checkpoint: Option<thread::JoinHandle<io::Result<()>>>,
}

impl Logs {
    pub(super) fn create(directory: &Path, partitions: i32, route: Route) -> io::Result<Self> {
        let home = tempfile::tempdir_in(directory)?;
        // File systems place a file by its directory.
        let segment = |index: i32| {
            let own = home.path().join(index.to_string());
            std::fs::create_dir(&own)?;
            File::options().append(true).create_new(true).open(own.join("log"))
        };
        let segments: Arc<[File]> = (0..partitions).map(segment).collect::<io::Result<_>>()?;
        let direct = (0..segments.len()).map(|index| {
            let segments = Arc::clone(&segments);
            spawn(move |_| segments[index].sync_data())
        });
        let queues = match route {
            Route::Journal => {
                let mut journal = Journal::create(home.path(), Arc::clone(&segments))?;
                vec![spawn(move |jobs| journal.write(jobs))]
            }
            Route::NewJournal => {
                let mut journal = GrowingJournal::create(home.path(), Arc::clone(&segments))?;
                vec![spawn(move |jobs| journal.write(jobs))]
            }
            Route::Direct => direct.collect(),
            Route::Mixed => {
                let mut journal = Journal::create(home.path(), Arc::clone(&segments))?;
                let mut choice = Choice::start(direct.collect());
                vec![spawn(move |jobs| {
                    choice.divert(jobs);
                    if jobs.is_empty() { Ok(()) } else { journal.write(jobs) }
                })]
            }
        };
        Ok(Self { segments, route, queues, _home: home })
    }

    pub(super) fn append(&self, data: &[PartitionProduceData], waiter: &Waiter) -> Outcome<()> {
        let job = |batches| Job::new(batches, waiter.clone());
        let batch = |it: &PartitionProduceData| {
            Some(Batch { segment: it.index.try_into().ok()?, bytes: it.records.clone()? })
        };
        let to_journal = || self.queues[0].send(job(data.iter().filter_map(batch).collect()));
        if let Route::Journal | Route::NewJournal = self.route {
            to_journal()?;
        }
        for partition in data {
            let index = usize::try_from(partition.index)?;
            (&self.segments[index]).write_all(partition.records.as_deref().unwrap_or_default())?;
            if let Route::Direct = self.route {
                self.queues[index].send(job(Vec::new()))?;
            }
        }
        if let Route::Mixed = self.route {
            to_journal()?;
        }
        Ok(())
    }
}

/// Starts a thread that syncs once for all jobs that have arrived during its last sync.
pub(super) fn spawn(
    mut sync: impl FnMut(&mut Vec<Job>) -> io::Result<()> + Send + 'static,
) -> mpsc::Sender<Job> {
    let (queue, jobs) = mpsc::channel();
    thread::spawn(move || {
        while let Ok(first) = jobs.recv() {
            let mut group = Vec::from_iter([first].into_iter().chain(jobs.try_iter()));
            if let Err(error) = sync(&mut group) {
                eprintln!("the bare broker: {error}");
                group.iter().for_each(|job| _ = job.waiter.send(()));
            }
        }
    });
    queue
}

impl Journal {
    fn create(directory: &Path, segments: Arc<[File]>) -> io::Result<Self> {
        const PAGE: [u8; 4096] = [0; 4096];
        let mut file = File::create_new(directory.join("journal"))?;
        (0..2 * HALF_BYTES).step_by(PAGE.len()).try_for_each(|_| file.write_all(&PAGE))?;
        file.sync_all()?;
        let begun = Instant::now();
        Ok(Self { file, segments, group: Vec::new(), half: 0, used: 0, begun, checkpoint: None })
    }

    fn write(&mut self, jobs: &[Job]) -> io::Result<()> {
        self.group.clear();
        jobs.iter()
            .flat_map(|it| &it.batches)
            .for_each(|it| self.group.extend_from_slice(&it.bytes));
        if self.used + self.group.len() as u64 > HALF_BYTES || self.begun.elapsed() > CHECKPOINT {
            self.change_halves()?;
        }
        self.file.write_all_at(&self.group, self.half + self.used)?;
        self.used += self.group.len() as u64;
        self.file.sync_data()
    }

    fn change_halves(&mut self) -> io::Result<()> {
        self.checkpoint.take().map_or(Ok(()), |it| it.join().expect("nothing panics"))?;
        let (segments, is_urgent) =
            (Arc::clone(&self.segments), self.begun.elapsed() < CHECKPOINT / 2);
        self.checkpoint = Some(thread::spawn(move || match is_urgent {
            true => Ok(rustix::fs::syncfs(&segments[0])?),
            false => segments.iter().try_for_each(File::sync_data),
        }));
        (self.half, self.used, self.begun) = (HALF_BYTES - self.half, 0, Instant::now());
        Ok(())
    }
}
