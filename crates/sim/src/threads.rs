//! Background work, as tasks on the only thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};
use std::time::Duration;

use kalda_env::blocking::Context;
use kalda_env::{Ended, Job, Next, Pass, Threads, Worker};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::chance::Chance;
use crate::disk::MachineDisk;

/// How a disk delays the threads that use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Sickness {
    #[default]
    None,
    /// Each sync takes this much longer.
    Slow(Duration),
    /// A change of `quorum-state`, which needs many syncs, takes this long.
    SlowVotes(Duration),
    /// No sync of records ends.
    SyncsHang,
    /// No write to the metadata log ends either.
    WritesHang,
}

/// # Panics
/// The caller is an event loop of a node, or holds a lock for which these wait.
pub(crate) fn assert_may_sync() {
    assert_eq!(Context::current(), Context::Worker, "this thread must not wait for a sync");
}

/// Lets a task that has a thread of its own on a real system wait for the disk.
pub(crate) async fn as_worker<T>(task: impl Future<Output = T>) -> T {
    let mut task = std::pin::pin!(task);
    std::future::poll_fn(|context| {
        let _own_thread = Context::Worker.enter();
        task.as_mut().poll(context)
    })
    .await
}

async fn until_well(machine_disk: &MachineDisk, hangs: &[Sickness]) {
    while hangs.contains(&machine_disk.faults().sickness) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The threads of one process.
#[derive(Debug)]
pub(crate) struct SimThreads {
    pub(crate) machine_disk: MachineDisk,
    pub(crate) chance: Arc<Chance>,
    /// Set when the process ends, after which nothing runs any more.
    pub(crate) has_ended: Arc<AtomicBool>,
}

/// Runs long tasks on the one event loop of the machine.
#[derive(Debug)]
pub(crate) struct SimLoops;

impl kalda_server::EventLoops for SimLoops {
    fn run(&self, _name: &str, task: kalda_server::Task) -> io::Result<()> {
        tokio::task::spawn_local(as_worker(task()));
        Ok(())
    }
}

impl Threads for SimThreads {
    fn run(&self, name: &str, job: Job) -> io::Result<Box<dyn Worker>> {
        let mut job = Some(job);
        let pass = move || {
            if let Some(job) = job.take() {
                job();
            }
            Next::Never
        };
        self.repeat(name, Box::new(pass))
    }

    fn repeat(&self, name: &str, pass: Pass) -> io::Result<Box<dyn Worker>> {
        let work = Arc::new(Work {
            pass: Mutex::new(Some(pass)),
            is_woken: AtomicBool::new(true),
            woken: Notify::new(),
            has_ended: Arc::clone(&self.has_ended),
        });
        if !work.has_ended.load(Ordering::Relaxed) {
            let (machine_disk, chance) = (self.machine_disk.clone(), Arc::clone(&self.chance));
            let is_vote = name == "kalda-vote";
            let (work, is_metadata) = (Arc::clone(&work), is_vote || name == "kalda-metadata");
            tokio::spawn(async move {
                if let (true, Sickness::SlowVotes(time)) = (is_vote, machine_disk.faults().sickness)
                {
                    tokio::time::sleep(time).await;
                }
                if is_metadata {
                    until_well(&machine_disk, &[Sickness::WritesHang]).await;
                }
                work.run(machine_disk, chance).await;
            });
        }
        Ok(Box::new(SimWorker(work)))
    }

    fn parallelism(&self) -> usize {
        2
    }
}

struct Work {
    /// `None` after the last pass.
    pass: Mutex<Option<Pass>>,
    is_woken: AtomicBool,
    woken: Notify,
    has_ended: Arc<AtomicBool>,
}

impl Work {
    /// Runs passes until the work or the process ends.
    async fn run(self: Arc<Self>, machine_disk: MachineDisk, chance: Arc<Chance>) {
        loop {
            crate::panics::on_call();
            self.is_woken.store(false, Ordering::Relaxed);
            match self.pass_once() {
                // Other threads sync meanwhile, and each takes its own time.
                Next::Now => {
                    tokio::time::sleep(machine_disk.sync_time(&chance)).await;
                    if let Sickness::Slow(longer) = machine_disk.faults().sickness {
                        tokio::time::sleep(longer).await;
                    }
                    until_well(&machine_disk, &[Sickness::SyncsHang, Sickness::WritesHang]).await;
                }
                Next::Never => return,
                Next::WhenWoken => self.woken.notified().await,
                Next::After(time) => {
                    // The pass is due in either case.
                    let _ = tokio::time::timeout(time, self.woken.notified()).await;
                }
            }
        }
    }

    fn pass_once(&self) -> Next {
        if self.has_ended.load(Ordering::Relaxed) {
            *self.pass.lock() = None;
            return Next::Never;
        }
        // Taken out during the pass, because a pass may end its own worker.
        let Some(mut pass) = self.pass.lock().take() else { return Next::Never };
        let own_thread = Context::Worker.enter();
        let next = pass();
        drop(own_thread);
        if next != Next::Never {
            *self.pass.lock() = Some(pass);
        }
        next
    }
}

impl Wake for Work {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::Relaxed) {
            self.woken.notify_one();
        }
    }
}

struct SimWorker(Arc<Work>);

impl std::fmt::Debug for SimWorker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimWorker")
    }
}

impl Worker for SimWorker {
    fn waker(&self) -> Waker {
        Arc::clone(&self.0).into()
    }

    fn is_finished(&self) -> bool {
        self.0.pass.lock().is_none()
    }

    fn join(self: Box<Self>) -> Ended {
        // The waiting thread performs the remaining work.
        while self.0.pass_once() != Next::Never {}
        Ended::Done
    }
}
