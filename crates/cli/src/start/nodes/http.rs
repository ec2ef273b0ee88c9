//! The HTTP ports of a cluster on one machine. Each node has the next pair: 8081 and 8082, 8083 and 8084.
//! A port may be taken, so each node tells the parent process which ones it has.

use std::collections::BTreeMap;
use std::io::Write as _;

use kalda_model::BrokerId;
use kalda_server::Server;

use super::WITH_PARENT;

/// The URLs of a node, by the setting of their port.
pub(super) type Urls = BTreeMap<String, String>;

pub(super) const CONSOLE: &str = "metrics.listener";

/// By how much the ports of node `id` are higher than those of the first.
fn shift(id: u16) -> u16 {
    id.saturating_sub(1).saturating_mul(2)
}

/// The same for this process. 0 unless it belongs to such a cluster.
pub(in crate::start) fn own_shift(node: BrokerId) -> u16 {
    std::env::var_os(WITH_PARENT).and(u16::try_from(node.0).ok()).map_or(0, shift)
}

/// The addresses of node `id`, if those of the first are `addresses`.
pub(super) fn of_node(addresses: &str, id: u16) -> Option<String> {
    let shifted = |address: &str| {
        let (host, port) = address.rsplit_once(':')?;
        let port: u16 = port.parse().ok()?;
        Some(format!("{host}:{}", if port == 0 { 0 } else { port.checked_add(shift(id))? }))
    };
    let all = addresses.split(',').map(str::trim).filter(|address| !address.is_empty());
    Some(all.map(shifted).collect::<Option<Vec<_>>>()?.join(","))
}

pub(in crate::start) fn tell_parent(server: &Server) {
    if std::env::var_os(WITH_PARENT).is_some() {
        for (port, url) in server.http_urls() {
            // The parent may have ended already.
            let _ = writeln!(std::io::stdout(), "{}={url}", port.setting());
        }
        if let Some(url) = crate::start::ready::metrics_url(server).filter(|_| server.has_console())
        {
            let _ = writeln!(std::io::stdout(), "{CONSOLE}={url}");
        }
    }
}

/// Reads a line of [`tell_parent`].
pub(super) fn told(line: &str) -> Option<(String, String)> {
    let (setting, url) = line.split_once('=')?;
    Some((setting.to_owned(), url.to_owned()))
}
