//! Waits for several requests at once, because each takes tens of milliseconds in a cloud's store.

use std::task::Poll;

/// Upkeep sends so many requests of one table at once.
pub(crate) const REQUESTS_MAX: usize = 10;

/// Runs all futures together. Returns their outputs in the same order.
pub async fn join_all<F: Future>(all: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut all = Vec::from_iter(all.into_iter().map(|it| (Box::pin(it), None)));
    std::future::poll_fn(|context| {
        let mut state = Poll::Ready(());
        for (future, output) in all.iter_mut().filter(|it| it.1.is_none()) {
            match future.as_mut().poll(context) {
                Poll::Ready(ready) => *output = Some(ready),
                Poll::Pending => state = Poll::Pending,
            }
        }
        state
    })
    .await;
    all.into_iter().filter_map(|it| it.1).collect()
}
