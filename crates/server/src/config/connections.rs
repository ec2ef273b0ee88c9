//! What the settings say about connections: the event loops that serve them, and their limits by address.

use std::collections::HashMap;
use std::net::{IpAddr, ToSocketAddrs as _};

use super::BrokerConfig;

/// The number of event loops for clients: `num.io.threads`, but at most the number of cores. By
/// default, one core is left for the kernel's network stack, the flusher and the cleaner. Measured
/// on two cores, two event loops need a fifth more CPU time for a small request than one.
///
/// Benchmarks set `KALDA_BENCH_CORES` to run as many event loops as a larger machine.
pub(crate) fn event_loops(config: &BrokerConfig) -> usize {
    let pretended = std::env::var("KALDA_BENCH_CORES").ok().and_then(|cores| cores.parse().ok());
    let cores = pretended
        .unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from))
        .max(1);
    config.settings.clients.io_threads.unwrap_or(cores - 1).clamp(1, cores)
}

/// Reads `max.connections.per.ip.overrides`: `host:number` pairs.
///
/// # Errors
/// The pair that is invalid.
pub(crate) fn parse_overrides(text: &str) -> Result<Vec<(String, usize)>, String> {
    let pairs = text.split(',').map(str::trim).filter(|pair| !pair.is_empty());
    let parse = |pair: &str| {
        let (host, max) = pair.rsplit_once(':')?;
        let host = host.trim().trim_matches(['[', ']']);
        (!host.is_empty()).then_some((host.to_owned(), max.trim().parse().ok()?))
    };
    let invalid = |pair| format!("`{pair}` is not an address and a number, such as 10.0.0.1:100");
    pairs.map(|pair| parse(pair).ok_or_else(|| invalid(pair))).collect()
}

/// The addresses of the host names in `max.connections.per.ip.overrides`, as known at the start.
pub(crate) fn known_hosts(config: &BrokerConfig) -> HashMap<String, Vec<IpAddr>> {
    let overrides = config.values.get("max.connections.per.ip.overrides");
    let overrides = parse_overrides(overrides.map_or("", String::as_str)).unwrap_or_default();
    let names = overrides.into_iter().map(|(host, _)| host);
    let names = names.filter(|host| host.parse::<IpAddr>().is_err());
    let resolved = names.map(|host| match (&*host, 0).to_socket_addrs() {
        Ok(found) => (host, found.map(|address| address.ip().to_canonical()).collect()),
        Err(error) => {
            tracing::warn!("max.connections.per.ip.overrides: {host} has no effect: {error}");
            (host, Vec::new())
        }
    });
    resolved.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_are_pairs_of_a_host_and_a_number() {
        let parsed = parse_overrides("10.0.0.1:5, ::1:7,[::2]:8,db.example.com:9,").unwrap();
        let expected = [("10.0.0.1", 5), ("::1", 7), ("::2", 8), ("db.example.com", 9)];
        assert_eq!(parsed, expected.map(|(host, max)| (host.to_owned(), max)));
        assert!(parse_overrides("10.0.0.1").is_err() && parse_overrides(":5").is_err());
    }
}
