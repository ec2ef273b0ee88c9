//! Background work that blocks on the disk or takes long, and therefore must not run in an event
//! loop.
//!
//! On a real system each job has its own thread. A simulator runs all of them on one thread, so a
//! job must never wait for another one.

use std::fmt::Debug;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Wake, Waker};
use std::thread::{self, JoinHandle, Thread};
use std::time::Duration;

/// Work that runs once.
pub type Job = Box<dyn FnOnce() + Send>;

/// Work that runs repeatedly. Each pass returns when to run the next one.
pub type Pass = Box<dyn FnMut() -> Next + Send>;

/// When the next pass runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// At once. A simulator lets the time of a sync pass before, in which other work runs.
    Now,
    /// When the worker is woken.
    WhenWoken,
    /// After this time, or when the worker is woken.
    After(Duration),
    /// Never: the work has ended.
    Never,
}

/// Runs background work.
pub trait Threads: Send + Sync + Debug {
    /// Runs `job` once.
    ///
    /// # Errors
    /// The system cannot start a thread. The job is dropped.
    fn run(&self, name: &str, job: Job) -> io::Result<Box<dyn Worker>>;

    /// Like [`Threads::run`], for a job that must leave the cores to all other work.
    ///
    /// # Errors
    /// The same.
    fn run_humbly(&self, name: &str, job: Job) -> io::Result<Box<dyn Worker>> {
        self.run(name, job)
    }

    /// Runs a pass now, and further ones as each pass requests.
    ///
    /// # Errors
    /// The system cannot start a thread.
    fn repeat(&self, name: &str, pass: Pass) -> io::Result<Box<dyn Worker>>;

    /// The number of threads that can run in parallel.
    fn parallelism(&self) -> usize;
}

/// A handle of background work. Dropping it does not stop the work.
pub trait Worker: Send + Sync + Debug {
    /// A waker that starts another pass. Cheap if one is already due.
    fn waker(&self) -> Waker;

    /// Whether the work has ended.
    fn is_finished(&self) -> bool;

    /// Waits for the end of the work. Repeated work must already be ending. Returns whether it
    /// panicked.
    fn join(self: Box<Self>) -> Ended;
}

/// How the work ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ended {
    /// It finished.
    Done,
    /// It panicked.
    Panicked,
}

/// Threads of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemThreads;

impl Threads for SystemThreads {
    fn run(&self, name: &str, job: Job) -> io::Result<Box<dyn Worker>> {
        let thread = thread::Builder::new().name(name.to_owned()).spawn(job)?;
        Ok(Box::new(SystemThread { thread, alarm: Arc::default() }))
    }

    /// Only on Linux does `nice` apply to one thread: <https://man7.org/linux/man-pages/man2/setpriority.2.html>.
    #[cfg(target_os = "linux")]
    fn run_humbly(&self, name: &str, job: Job) -> io::Result<Box<dyn Worker>> {
        /// Such a thread gets a tenth of a core that another one wants too.
        const NICE: i32 = 10;
        let humble = move || {
            let _unchanged = rustix::process::nice(NICE);
            job();
        };
        self.run(name, Box::new(humble))
    }

    fn repeat(&self, name: &str, mut pass: Pass) -> io::Result<Box<dyn Worker>> {
        let alarm = Arc::<Alarm>::default();
        let to_look_at = Arc::clone(&alarm);
        let run = move || {
            loop {
                let next = pass();
                // `unpark` can have other causes, so the flag decides.
                match next {
                    Next::Now => {}
                    Next::Never => return,
                    Next::WhenWoken => {
                        while !to_look_at.take() {
                            thread::park();
                        }
                    }
                    Next::After(time) => {
                        if !to_look_at.take() {
                            thread::park_timeout(time);
                            to_look_at.take();
                        }
                    }
                }
            }
        };
        let thread = thread::Builder::new().name(name.to_owned()).spawn(run)?;
        let _set_once = alarm.thread.set(thread.thread().clone());
        Ok(Box::new(SystemThread { thread, alarm }))
    }

    fn parallelism(&self) -> usize {
        thread::available_parallelism().map_or(1, usize::from)
    }
}

#[derive(Debug)]
struct SystemThread {
    thread: JoinHandle<()>,
    alarm: Arc<Alarm>,
}

/// Wakes a thread.
#[derive(Debug, Default)]
struct Alarm {
    is_set: AtomicBool,
    thread: OnceLock<Thread>,
}

impl Alarm {
    fn take(&self) -> bool {
        self.is_set.swap(false, Ordering::Acquire)
    }
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_set.swap(true, Ordering::AcqRel)
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
    }
}

impl Worker for SystemThread {
    fn waker(&self) -> Waker {
        Arc::clone(&self.alarm).into()
    }

    fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    fn join(self: Box<Self>) -> Ended {
        match self.thread.join() {
            Ok(()) => Ended::Done,
            Err(_) => Ended::Panicked,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn each_wake_up_starts_a_pass() {
        let (sender, passes) = mpsc::channel();
        let mut number = 0;
        let pass = move || {
            number += 1;
            sender.send(number).unwrap();
            if number == 100 { Next::Never } else { Next::WhenWoken }
        };
        let worker = SystemThreads.repeat("test", Box::new(pass)).unwrap();
        let waker = worker.waker();
        for number in 1..100 {
            assert_eq!(passes.recv().unwrap(), number);
            waker.wake_by_ref();
        }
        assert_eq!(passes.recv().unwrap(), 100);
        assert_eq!(worker.join(), Ended::Done);
    }

    #[test]
    fn a_pass_starts_when_its_time_has_come() {
        let mut left = 4;
        let pass = move || {
            left -= 1;
            match left {
                0 => Next::Never,
                1 => Next::Now,
                _ => Next::After(Duration::from_millis(1)),
            }
        };
        let worker = SystemThreads.repeat("test", Box::new(pass)).unwrap();
        assert_eq!(worker.join(), Ended::Done);
    }

    #[test]
    fn join_reports_a_panic() {
        let worker = SystemThreads.run("test", Box::new(|| panic!("meant to"))).unwrap();
        assert_eq!(worker.join(), Ended::Panicked);
    }
}
