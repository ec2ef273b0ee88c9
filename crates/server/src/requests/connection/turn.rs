//! The connections of an event loop take turns. A client that pipelines requests delays the others by one turn, or by
//! one request if that takes longer.
//!
//! A turn is measured in time, because neither the number nor the size of requests tells what they cost. Within a turn,
//! small requests share their reads and their sends.

use kalda_env::Clock;

/// Hundreds of small requests fit into a turn, so the system calls between two turns cost them little.
const TURN_US: i64 = 1000;

/// The turn of one connection.
#[derive(Debug, Default)]
pub(super) struct Turn {
    /// When its first request began, on the monotonic clock.
    begun_us: Option<i64>,
}

impl Turn {
    /// Whether another request may begin. The first one of a turn always may.
    #[inline]
    pub(super) fn admits(&mut self, clock: &dyn Clock) -> bool {
        let now_us = clock.monotonic_us();
        now_us - *self.begun_us.get_or_insert(now_us) < TURN_US
    }

    /// Whether the connection should not read again in this turn. It would have to copy the requests that it has read
    /// and cannot serve any more.
    #[inline]
    pub(super) fn is_half_over(&self, clock: &dyn Clock) -> bool {
        self.begun_us.is_some_and(|begun_us| clock.monotonic_us() - begun_us >= TURN_US / 2)
    }

    /// The connection has nothing to do, so the others get their turns anyway.
    pub(super) fn end(&mut self) {
        self.begun_us = None;
    }

    /// Returns when the other connections have had their turns.
    pub(super) async fn pass(&mut self) {
        // A task that only woke itself would run again before the event loop has polled the sockets.
        tokio::task::yield_now().await;
        self.end();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;
    use std::rc::Rc;

    use kalda_env::ManualClock;
    use tokio::task::{LocalSet, spawn_local};

    use super::*;

    #[test]
    fn quick_requests_share_a_turn_and_a_slow_one_ends_it() {
        let clock = ManualClock::default();
        let mut turn = Turn::default();
        assert!((0..500).all(|_| turn.admits(&clock)));
        assert!(!turn.is_half_over(&clock));
        clock.advance(1);
        assert!(turn.is_half_over(&clock) && !turn.admits(&clock));
        turn.end();
        clock.advance(1);
        assert!(!turn.is_half_over(&clock) && turn.admits(&clock));
    }

    /// No task is ready when the other client's request arrives. Only the socket knows of it.
    #[tokio::test(flavor = "current_thread")]
    async fn a_request_that_arrives_during_a_turn_is_served_next() {
        let (mut client, socket) = UnixStream::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        let socket = tokio::net::UnixStream::from_std(socket).unwrap();
        let served = Rc::new(Cell::new(0));
        let counted = Rc::clone(&served);
        let pipelining = async move {
            let clock = ManualClock::default();
            let mut turn = Turn::default();
            while counted.get() < 500 {
                if !turn.admits(&clock) {
                    turn.pass().await;
                    continue;
                }
                clock.advance(1);
                counted.update(|count| count + 1);
                if counted.get() == 100 {
                    client.write_all(b"request").unwrap();
                }
            }
        };
        let other = async move {
            socket.readable().await.unwrap();
            served.get()
        };
        let both = async {
            spawn_local(pipelining);
            spawn_local(other).await.unwrap()
        };
        assert_eq!(LocalSet::new().run_until(both).await, 100);
    }
}
