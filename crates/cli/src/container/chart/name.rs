//! `await-name`: keeps the node of a new pod from starting while its name may lead to the address of the old pod. It
//! could become a leader that nobody reaches.

use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::output::print_line;
use tokio::time::sleep;

use super::PAUSE;

/// Returns when all caches have dropped their old answers, and the name leads to one of the addresses.
pub(super) async fn wait(host: &str, addresses: &str, cached: Duration) -> Outcome {
    // Kubernetes mounts a directory in place of a file that the ConfigMap lacks.
    if Path::new("/etc/kalda/server.properties").is_dir() {
        return Err(Failure::Message(
            "The release has no settings for this pod. Undo `kubectl scale`, and set replicaCount with `helm upgrade`".to_owned(),
        ));
    }
    print_line(&format!("Waiting until {host} leads to {addresses}."))?;
    sleep(cached).await;
    let own: Vec<IpAddr> = addresses.split(',').filter_map(|it| it.parse().ok()).collect();
    // With the last dot, the pod's own line in /etc/hosts does not match.
    let name = format!("{host}.:0");
    while !name.to_socket_addrs().is_ok_and(|mut all| all.any(|it| own.contains(&it.ip()))) {
        sleep(PAUSE).await;
    }
    Ok(())
}
