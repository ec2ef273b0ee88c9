//! The busiest clients: who sends and gets the most, is throttled, or holds connections.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::view::{BYTES_IN, BYTES_OUT, Table, rate};

/// The user, the client id and the address.
type Who = (String, String, String);

/// The clients of all brokers.
pub(super) type Clients = BTreeMap<Who, Done>;

/// What a client has done since its brokers started.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Done {
    connections: u64,
    requests: u64,
    received: u64,
    sent: u64,
    throttle_ms: u64,
}

/// Adds up the rows of all brokers.
pub(super) fn sum(rows: &[Value]) -> Clients {
    let mut clients = Clients::new();
    rows.iter().for_each(|row| add(&mut clients, row));
    clients
}

fn add(clients: &mut Clients, row: &Value) {
    let text = |name: &str| row[name].as_str().unwrap_or_default().to_owned();
    let number = |name: &str| row[name].as_u64().unwrap_or(0);
    let done = clients.entry((text("user"), text("clientId"), text("address"))).or_default();
    done.connections += number("connections");
    done.requests += number("requests");
    done.received += number("receivedBytes");
    done.sent += number("sentBytes");
    done.throttle_ms += number("throttleMs");
}

/// The table, the busiest clients first. Empty if no broker knows its clients.
pub(super) fn table(before: &Clients, now: &Clients, seconds: f64) -> Table {
    let since = |who: &Who, done: &Done| {
        // A client that was not there before has done everything since.
        let then = before.get(who).copied().unwrap_or_default();
        Done {
            connections: done.connections,
            requests: done.requests.saturating_sub(then.requests),
            received: done.received.saturating_sub(then.received),
            sent: done.sent.saturating_sub(then.sent),
            throttle_ms: done.throttle_ms.saturating_sub(then.throttle_ms),
        }
    };
    let mut all: Vec<_> = now.iter().map(|(who, done)| (who, since(who, done))).collect();
    all.retain(|(_, done)| done.connections > 0 || done.requests > 0);
    all.sort_by_key(|(_, done)| {
        Reverse((done.received + done.sent, done.throttle_ms, done.requests, done.connections))
    });
    let cells = |((user, client_id, address), done): &(&Who, Done)| {
        vec![
            json!(client_id),
            json!(user),
            json!(address),
            json!(done.connections),
            rate(done.requests as f64, seconds),
            rate(done.received as f64, seconds),
            rate(done.sent as f64, seconds),
            rate((done.throttle_ms as f64 / 10.0).min(100.0 * seconds), seconds),
        ]
    };
    let columns = &[
        ("CLIENT", "clientId"),
        ("USER", "user"),
        ("ADDRESS", "address"),
        ("OPEN", "connections"),
        ("REQUESTS/S", "requestsPerSecond"),
        BYTES_IN,
        BYTES_OUT,
        ("THROTTLED", "throttledPercent"),
    ];
    Table { name: "clients", columns, rows: all.iter().map(cells).collect() }
}

#[cfg(test)]
mod tests {
    use super::super::view::Choice;
    use super::*;

    #[test]
    fn the_client_that_sends_the_most_comes_first() {
        let row = |client: &str, requests: u64, bytes: u64, throttle_ms: u64| {
            json!({"user": "User:a", "clientId": client, "address": "127.0.0.1", "connections": 1,
                "requests": requests, "receivedBytes": bytes, "sentBytes": 0, "throttleMs": throttle_ms})
        };
        let view = |before: &Clients, now: &Clients| {
            Choice::default().text(&[table(before, now, 2.0)], 10)
        };
        let before = sum(&[row("idle", 9, 900_000, 0), row("busy", 0, 0, 0)]);
        // The client is connected to two brokers.
        let busy = row("busy", 10, 3_000, 500);
        let now = sum(&[row("idle", 9, 900_000, 0), busy.clone(), busy]);
        let text = view(&before, &now);
        let lines: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[1], ["busy", "User:a", "127.0.0.1", "2", "10", "3.0", "0.0", "50%"]);
        assert_eq!(lines[2], ["idle", "User:a", "127.0.0.1", "1", "0", "0.0", "0.0", "0%"]);
        assert_eq!(view(&Clients::new(), &Clients::new()), "");
    }
}
