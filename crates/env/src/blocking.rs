//! Whether the current thread may wait for a sync.
//!
//! An event loop may not, and neither may the holder of a lock that event loops take. A log then leaves its
//! syncs to the flusher. The simulated disk fails every test in which such a thread syncs.

use std::cell::Cell;
use std::marker::PhantomData;

/// What the current thread is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Context {
    /// It delays only its own work.
    Worker,
    /// It is a worker that holds a lock for which event loops wait.
    ShortLock,
    /// It serves connections.
    EventLoop,
}

thread_local! {
    static CONTEXT: Cell<Context> = const { Cell::new(Context::Worker) };
}

/// Restores the previous context when it is dropped. Tasks share a thread, so never hold it during an await.
#[derive(Debug)]
#[must_use]
pub struct Entered {
    previous: Context,
    same_thread: PhantomData<*const ()>,
}

impl Context {
    /// The context of this thread.
    #[inline]
    #[must_use]
    pub fn current() -> Self {
        CONTEXT.get()
    }

    /// Makes this the context of the current thread.
    #[inline]
    pub fn enter(self) -> Entered {
        Entered { previous: CONTEXT.replace(self), same_thread: PhantomData }
    }
}

impl Drop for Entered {
    #[inline]
    fn drop(&mut self) {
        CONTEXT.set(self.previous);
    }
}

/// Whether the current thread may wait for a sync.
#[inline]
#[must_use]
pub fn is_allowed() -> bool {
    Context::current() == Context::Worker
}
