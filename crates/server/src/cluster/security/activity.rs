//! What each client does: its requests, its bytes, the delays of its quota and its connections.
//!
//! A client is a user, a client id and an address. The gate counts each request at the connection's
//! [`Caller`](super::Caller), which knows its row, so that a request needs no lock and no search.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use kalda_extensions::calls::usage::Client;
use kalda_metrics::{Counter, PerThread};
use parking_lot::Mutex;

use super::Caller;

/// The maximum number of rows. Clients choose their ids, and many choose a new one each time.
const ROWS_MAX: usize = 1_000;
/// The maximum length of a client id in a row.
const CLIENT_ID_MAX: usize = 100;
/// What the client id is when there are too many rows.
const OTHER: &str = "(other)";

/// Everything that is known about the clients of this node.
#[derive(Debug)]
pub(crate) struct Activities {
    rows: Mutex<BTreeMap<Who, Arc<Activity>>>,
    event_loops: usize,
}

/// The clients of one row.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Who {
    pub(crate) user: String,
    pub(crate) client_id: String,
    /// `None` if the row is for several clients.
    pub(crate) address: Option<IpAddr>,
}

/// What the clients of a row have done.
#[derive(Debug)]
pub(crate) struct Activity {
    connections: AtomicUsize,
    threads: PerThread<OfThread>,
}

#[derive(Debug, Default)]
struct OfThread {
    requests: Counter,
    received: Counter,
    sent: Counter,
    throttle_ms: Counter,
}

/// The sum of a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Done {
    pub(crate) connections: usize,
    pub(crate) requests: u64,
    /// Bytes in requests.
    pub(crate) received: u64,
    /// Bytes in responses to consumers.
    pub(crate) sent: u64,
    pub(crate) throttle_ms: u64,
}

/// The row of a connection, from its first request until the client has another id or is gone.
#[derive(Debug, Default)]
pub(crate) struct OwnRow {
    activity: OnceLock<Arc<Activity>>,
    /// The client in the usage of topics, with a hash of its names.
    pub(crate) in_topics: OnceLock<(u64, Arc<Client>)>,
    /// One more than the producer id of its latest transaction.
    pub(crate) producer: AtomicI64,
}

impl Clone for OwnRow {
    /// A client with another id has another row.
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Drop for OwnRow {
    fn drop(&mut self) {
        if let Some(activity) = self.activity.get() {
            activity.connections.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Activities {
    /// For requests that this number of event loops serves.
    pub(crate) fn new(event_loops: usize) -> Self {
        Self { rows: Mutex::default(), event_loops }
    }

    /// Counts the connection of a client, also before its first request.
    pub(crate) fn of<'a>(&self, caller: &'a Caller) -> &'a Activity {
        caller.row.activity.get_or_init(|| self.enter(caller))
    }

    /// Counts a request of `bytes` that has ended.
    pub(crate) fn on_end(&self, caller: &Caller, bytes: usize, throttle_ms: i32) {
        let of_thread = self.of(caller).threads.here();
        of_thread.requests.add(1);
        of_thread.received.add(bytes as u64);
        if throttle_ms > 0 {
            of_thread.throttle_ms.add(u64::from(throttle_ms.unsigned_abs()));
        }
    }

    /// Counts a response with records.
    pub(crate) fn on_sent(&self, caller: &Caller, bytes: usize) {
        self.of(caller).threads.here().sent.add(bytes as u64);
    }

    fn enter(&self, caller: &Caller) -> Arc<Activity> {
        let mut rows = self.rows.lock();
        let mut who = Who {
            user: caller.principal.to_string(),
            client_id: caller
                .client_id
                .iter()
                .flat_map(|id| id.chars())
                .take(CLIENT_ID_MAX)
                .collect(),
            address: Some(caller.address),
        };
        if !rows.contains_key(&who) && rows.len() >= ROWS_MAX {
            rows.retain(|_, row| row.connections.load(Ordering::Relaxed) > 0);
            if rows.len() >= ROWS_MAX {
                // The user is the most useful part. There can be many users, too.
                let is_room = rows.len() < 2 * ROWS_MAX;
                let user = if is_room { who.user } else { OTHER.to_owned() };
                who = Who { user, client_id: OTHER.to_owned(), address: None };
            }
        }
        let new = || Activity {
            connections: AtomicUsize::new(0),
            threads: PerThread::new(self.event_loops),
        };
        let row = Arc::clone(rows.entry(who).or_insert_with(|| Arc::new(new())));
        row.connections.fetch_add(1, Ordering::Relaxed);
        row
    }

    /// All rows of clients that are connected or have sent a request.
    pub(crate) fn all(&self) -> Vec<(Who, Done)> {
        let rows = self.rows.lock();
        let all = rows.iter().map(|(who, row)| (who.clone(), row.sum()));
        all.filter(|(_, done)| done.connections > 0 || done.requests > 0).collect()
    }
}

impl Activity {
    fn sum(&self) -> Done {
        let connections = self.connections.load(Ordering::Relaxed);
        self.threads.all().fold(Done { connections, ..Done::default() }, |sum, it| Done {
            connections,
            requests: sum.requests + it.requests.get(),
            received: sum.received + it.received.get(),
            sent: sum.sent + it.sent.get(),
            throttle_ms: sum.throttle_ms + it.throttle_ms.get(),
        })
    }
}

#[cfg(test)]
mod tests {
    use kalda_security::Principal;

    use super::super::LastAllowed;
    use super::*;

    fn caller(client_id: &str) -> Caller {
        Caller {
            principal: Principal::anonymous(),
            groups: kalda_security::Groups::default(),
            address: IpAddr::from([127, 0, 0, 1]),
            client_id: Some(client_id.into()),
            has_token: false,
            allowed: LastAllowed::default(),
            row: OwnRow::default(),
        }
    }

    #[test]
    fn connections_with_the_same_names_share_a_row_that_outlives_them() {
        let activities = Activities::new(2);
        let (one, two) = (caller("a"), caller("a"));
        activities.on_end(&one, 100, 0);
        activities.on_end(&two, 20, 7);
        activities.on_sent(&two, 3);
        drop(two);
        let expected = Done { connections: 1, requests: 2, received: 120, sent: 3, throttle_ms: 7 };
        let all = activities.all();
        assert_eq!((all.len(), all[0].1), (1, expected));
        assert_eq!(all[0].0.client_id, "a");
        // The client id has changed.
        let other = Caller { client_id: Some("b".into()), ..one.clone() };
        drop(one);
        activities.on_end(&other, 1, 0);
        let connections: Vec<_> = activities.all().iter().map(|(_, it)| it.connections).collect();
        assert_eq!(connections, [0, 1]);
    }

    #[test]
    fn clients_with_ever_new_ids_take_a_bounded_number_of_rows() {
        let activities = Activities::new(1);
        for number in 0..5 * ROWS_MAX {
            activities.on_end(&caller(&number.to_string()), 1, 0);
        }
        assert!(activities.all().len() <= ROWS_MAX);
        let open: Vec<_> =
            (0..2 * ROWS_MAX).map(|number| caller(&format!("open {number}"))).collect();
        open.iter().for_each(|caller| activities.on_end(caller, 1, 0));
        let all = activities.all();
        assert_eq!(all.len(), ROWS_MAX + 1);
        let others = all.iter().find(|(who, _)| who.client_id == OTHER).unwrap();
        assert_eq!(
            (others.0.user.as_str(), others.1.requests),
            ("User:ANONYMOUS", ROWS_MAX as u64)
        );
        let long = caller(&"x".repeat(30_000));
        drop(open);
        activities.on_end(&long, 1, 0);
        assert!(activities.all().iter().all(|(who, _)| who.client_id.len() <= CLIENT_ID_MAX));
    }
}
