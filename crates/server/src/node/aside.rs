//! Work that must not run on an event loop of the node.

use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use kalda_partitions::hosted::EvictedPage;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Node;

/// The pause after the system could not start a thread.
const RETRY: Duration = Duration::from_millis(100);

/// A disk that hangs keeps the threads that read its pages, and must not use up those of the process.
pub(super) const PAGE_READERS_MAX: usize = 256;

/// Creates a task on the thread that runs it.
pub type Task = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// Runs tasks that both wait and compute for long, such as a backup.
pub trait EventLoops: Send + Sync + Debug {
    /// Runs `task` to its end.
    ///
    /// # Errors
    /// The system cannot start a thread.
    fn run(&self, name: &str, task: Task) -> io::Result<()>;

    /// Lets the other threads go before the task that calls this.
    fn give_way(&self) {}
}

/// Gives each task a thread with an event loop.
#[derive(Debug)]
pub(super) struct SystemLoops;

impl EventLoops for SystemLoops {
    fn run(&self, name: &str, task: Task) -> io::Result<()> {
        let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(task()),
            Err(error) => tracing::error!("cannot start an event loop: {error}"),
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
    }

    fn give_way(&self) {
        // On Linux each thread has its own value: <https://man7.org/linux/man-pages/man2/setpriority.2.html#BUGS>
        if let Err(error) = rustix::process::nice(10) {
            tracing::debug!("a thread keeps its priority: {error}");
        }
    }
}

/// Why work on another thread has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ThreadError {
    #[error("the node cannot start a thread: {0}")]
    NotStarted(#[from] io::Error),
    #[error("a thread has failed; the log of the node says why")]
    Failed,
}

impl Node {
    /// The clock, the randomness and the network of this node, for its own clients.
    pub(crate) fn client_environment(&self) -> kalda_client::Environment {
        let (clock, rng, net) = (self.clock.clone(), self.rng.clone(), self.net.clone());
        kalda_client::Environment { clock, rng, net }
    }

    /// Runs work that reads a disk or takes long on another thread. A panic costs only this work.
    pub(crate) async fn aside<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ThreadError> {
        let (sender, result) = oneshot::channel();
        self.threads.run(name, Box::new(move || drop(sender.send(work()))))?;
        result.await.map_err(|_| ThreadError::Failed)
    }

    /// Reads evicted pages on another thread, so that the appends that follow do not block the event loop.
    /// The channel closes at the end. `None` without pages, or without a thread: then each append reads its page itself.
    pub(crate) fn load_pages(&self, pages: Vec<EvictedPage>) -> Option<oneshot::Receiver<()>> {
        if pages.is_empty() {
            return None;
        }
        let permit = Arc::clone(&self.page_readers).try_acquire_owned().ok()?;
        let (running, end) = oneshot::channel();
        let clock = Arc::clone(&self.clock);
        let load = move || {
            let _until_the_end = (permit, running);
            EvictedPage::load(pages, &*clock);
        };
        self.threads.run("kalda-last-page", Box::new(load)).ok().map(|_detached| end)
    }

    /// Like [`Node::aside`], for work that changes a log directory and cannot be left out. The logs are not
    /// closed while it runs. Once they are, the work does not begin, and this future does not end.
    pub(crate) async fn on_disk<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let waiting = Arc::new(Mutex::new(Some(work)));
        loop {
            let (waiting, are_closed) = (Arc::clone(&waiting), Arc::clone(&self.are_logs_closed));
            let attempt = move || {
                let are_closed = are_closed.read();
                let work = waiting.lock().take().filter(|_| !*are_closed)?;
                Some(work())
            };
            match self.aside(name, attempt).await {
                Ok(Some(result)) => return result,
                Err(ThreadError::NotStarted(_)) => {
                    tokio::time::sleep(RETRY).await;
                    continue;
                }
                Err(error) => self.stop.ask(Some(error.to_string())),
                Ok(None) => {}
            }
            return std::future::pending().await;
        }
    }

    /// Waits for the work of [`Node::on_disk`], and lets no further one begin.
    pub(crate) fn finish_disk_work(&self) {
        *self.are_logs_closed.write() = true;
    }

    /// Like [`Node::aside`], for work that also waits. The work ends when this future is dropped.
    pub(crate) async fn on_own_loop<T: Send + 'static>(
        &self,
        name: &str,
        work: impl AsyncFnOnce() -> T + Send + 'static,
    ) -> Result<T, ThreadError> {
        let (mut sender, result) = oneshot::channel();
        let task: Task = Box::new(move || {
            Box::pin(async move {
                let outcome = tokio::select! {
                    biased;
                    () = sender.closed() => return,
                    outcome = work() => outcome,
                };
                let _cancelled = sender.send(outcome);
            })
        });
        self.loops.run(name, task)?;
        result.await.map_err(|_| ThreadError::Failed)
    }
}
