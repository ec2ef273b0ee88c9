//! Background work that runs when a test starts it.

use std::io;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use kalda_env::{Ended, Job, Next, Pass, Threads, Worker};

type SharedPass = Arc<Mutex<Pass>>;

/// The work of one log directory.
#[derive(Default)]
pub(crate) struct ManualThreads {
    jobs: Mutex<Vec<Job>>,
    passes: Mutex<Vec<SharedPass>>,
}

struct ManualWorker(Option<SharedPass>);

impl ManualThreads {
    pub(crate) fn run_jobs(&self) {
        let jobs = std::mem::take(&mut *self.jobs.lock().unwrap());
        jobs.into_iter().for_each(|job| job());
    }

    /// Runs all jobs, and one pass of all repeated work.
    pub(crate) fn work(&self) {
        self.run_jobs();
        let passes = self.passes.lock().unwrap().clone();
        for pass in passes {
            while pass.lock().unwrap()() == Next::Now {}
        }
    }
}

impl std::fmt::Debug for ManualThreads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ManualThreads")
    }
}

impl std::fmt::Debug for ManualWorker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ManualWorker")
    }
}

impl Threads for ManualThreads {
    fn run(&self, _name: &str, job: Job) -> io::Result<Box<dyn Worker>> {
        self.jobs.lock().unwrap().push(job);
        Ok(Box::new(ManualWorker(None)))
    }

    fn repeat(&self, _name: &str, pass: Pass) -> io::Result<Box<dyn Worker>> {
        let pass = Arc::new(Mutex::new(pass));
        self.passes.lock().unwrap().push(Arc::clone(&pass));
        Ok(Box::new(ManualWorker(Some(pass))))
    }

    fn parallelism(&self) -> usize {
        1
    }
}

impl Worker for ManualWorker {
    fn waker(&self) -> Waker {
        Waker::noop().clone()
    }

    fn is_finished(&self) -> bool {
        false
    }

    fn join(self: Box<Self>) -> Ended {
        if let Some(pass) = &self.0 {
            while pass.lock().unwrap()() != Next::Never {}
        }
        Ended::Done
    }
}
