//! Starts tasks behind a pointer.
//!
//! The compiler generates about a hundred functions of tokio for each type of task. Through this module,
//! all tasks with the same output have one type. That costs an allocation for each task, and saves a tenth
//! of the time to compile the server.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Hides the type of a future, for a `JoinSet`.
pub fn boxed<T>(
    task: impl Future<Output = T> + Send + 'static,
) -> Pin<Box<dyn Future<Output = T> + Send>> {
    Box::pin(task)
}

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}

/// Like [`tokio::task::spawn_local`].
pub fn spawn_local<T: 'static>(task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(Box::pin(task) as Pin<Box<dyn Future<Output = T>>>)
}
