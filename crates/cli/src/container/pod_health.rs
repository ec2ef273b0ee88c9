//! `pod-health`: the check of earlier Helm charts before an upgrade. It requests the readiness of each running node, which
//! needs no login, and so works with any settings of the old release and of the new one.

use std::io;
use std::time::Duration;

use kalda_client::http;
use kalda_net::DirectNet;
use kalda_tools::connect::block_on;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::output::print_line;
use tokio::time::{Instant, sleep};

const USAGE: &str = "usage: kalda container pod-health DIRECTORY DOMAIN:PORT SECONDS";
/// Between two rounds.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns when all pods are ready, or if none is. The directory has `POD.properties` for each pod.
pub(super) fn run(args: &[String]) -> Outcome {
    let [directory, domain, seconds] = args else { return Err(Failure::usage(USAGE)) };
    let patience = Duration::from_secs(seconds.parse().map_err(|_| Failure::usage(USAGE))?);
    let pods =
        pods(directory).map_err(|error| Failure::Message(format!("{directory}: {error}")))?;
    let addresses: Vec<_> = pods.iter().map(|pod| format!("{pod}.{domain}")).collect();
    Ok(print_line(block_on(wait(&addresses, patience))?)?)
}

fn pods(directory: &str) -> io::Result<Vec<String>> {
    let mut pods = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        pods.extend(
            name.strip_suffix(".properties").filter(|it| *it != "client").map(str::to_owned),
        );
    }
    pods.sort();
    Ok(pods)
}

async fn wait(addresses: &[String], patience: Duration) -> Outcome<&'static str> {
    let begin = Instant::now();
    loop {
        let mut missing = Vec::new();
        for address in addresses {
            let url = format!("http://{address}/readyz?replicas=in-sync");
            missing.extend(http::get(&DirectNet, &url, None).await.err().map(|it| it.to_string()));
        }
        if missing.len() == addresses.len() {
            return Ok("No node is ready, so an upgrade cannot stop one that serves.");
        }
        if missing.is_empty() {
            return Ok("All nodes are ready.");
        }
        if begin.elapsed() >= patience {
            return Err(Failure::Message(format!(
                "{}\nThe upgrade would stop a second node. Repair these first. If the upgrade is the repair, set upgradeCheck.enabled=false",
                missing.join("\n")
            )));
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use kalda_testing::Broker;

    use super::*;

    #[tokio::test]
    async fn an_upgrade_stops_if_only_some_nodes_are_ready() {
        let free = || std::net::TcpListener::bind("127.0.0.1:0")?.local_addr();
        let up = free().unwrap().to_string();
        let _broker = Broker::start_with(&[("metrics.listener", &up)]).await;
        let down = free().unwrap().to_string();
        let check = async |all: &[String]| wait(all, Duration::ZERO).await;
        assert!(check(std::slice::from_ref(&up)).await.unwrap().starts_with("All"));
        assert!(check(std::slice::from_ref(&down)).await.unwrap().starts_with("No node"));
        assert!(check(&[]).await.is_ok());
        let Err(Failure::Message(why)) = check(&[down.clone(), up]).await else { panic!() };
        assert!(why.contains(&down), "{why}");
    }
}
