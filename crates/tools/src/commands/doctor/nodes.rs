//! The nodes: addresses, certificates, clocks and versions.

use std::collections::BTreeMap;

use kalda_client::admin::{BrokerVersions, QuorumDescription};
use kalda_client::{Admin, Result};
use kalda_env::{Clock as _, SystemClock};
use kalda_extensions::calls::node::CLOCK;
use kalda_extensions::calls::node::NodeQuery;
use kalda_inspect::calls::from_each;
use kalda_inspect::calls::{ask, questions};
use kalda_inspect::health::alerts::CONNECTION_LIMIT;
use kalda_inspect::health::{ClusterState, cause, voter_trouble};
use kalda_model::{BrokerId, CollectTree as _};

use super::{Finding, Target, unchecked};
use crate::kafka::features::levels::{METADATA_VERSION, Release};

/// What to do when a broker's certificate is not accepted.
pub(super) const CHECK_CERTIFICATE: &str = "Check the certificate in ssl.keystore.location of the broker, and ssl.truststore.location of the client";
const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// The time in which a certificate can be replaced without haste.
const RENEW_DAYS: i64 = 30;
/// The difference from which clocks matter: timestamps decide about retention and tokens.
const CLOCK_MS_MAX: i64 = 5_000;
/// What to do about a node that does not take part. With a wrong clock it refuses valid certificates.
const START: &str = "kalda start server.properties, on its machine. If it runs, its log says why it cannot join, for example because of a wrong clock: timedatectl set-ntp true";

/// Whether a client on this machine reaches every broker at its advertised address.
pub(super) fn addresses(
    brokers: &Result<Vec<BrokerVersions>>,
    state: &ClusterState,
    target: &Target,
    now_ms: i64,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for broker in state.brokers.iter().filter(|broker| broker.is_fenced) {
        let id = broker.node.id;
        findings.push(Finding::new(
            format!("Broker {id} is registered, but sends no heartbeats."),
            format!(
                "{START}. If it is gone: {}",
                target.command(&format!("cluster unregister --id {id}"))
            ),
        ));
    }
    for alert in state.alerts.iter().filter(|alert| alert["rule"] == CONNECTION_LIMIT) {
        findings.push(Finding::new(
            format!("Too many connections: {}.", alert["text"].as_str().unwrap_or_default()),
            format!(
                "Raise the limit, or find the client that has them: {}",
                target.command("top --sort connections")
            ),
        ));
    }
    match brokers {
        Ok(brokers) => {
            findings.extend(brokers.iter().flat_map(|it| address(it, &target.bootstrap, now_ms)));
        }
        Err(error) => {
            findings.extend(unchecked("The brokers", error, "Repeat this command".into()));
        }
    }
    findings
}

/// The problems with the addresses and certificates of the brokers that the metadata names.
pub(super) async fn advertised(admin: &Admin, target: &Target, now_ms: i64) -> Vec<Finding> {
    let brokers = admin.api_versions().await.unwrap_or_default();
    brokers.iter().flat_map(|it| address(it, &target.bootstrap, now_ms)).collect()
}

fn address(broker: &BrokerVersions, bootstrap: &str, now_ms: i64) -> Vec<Finding> {
    let (id, address) = (broker.node.id, &broker.node.address);
    let advertise = format!(
        "In the server.properties of broker {id}: advertised.listeners=NAME://HOST:PORT, as clients reach it"
    );
    let mut findings = Vec::new();
    if let Err(error) = &broker.versions {
        let (error, address) = (error.to_string(), address.to_string());
        let why = cause(&error, &address);
        let problem = format!("Clients cannot use broker {id} at {address}: {why}");
        // A certificate can also be for another name than the advertised one.
        let is_certificate = why.contains("certificate") && !why.contains("not valid for name");
        let fix = match is_certificate {
            true => CHECK_CERTIFICATE.to_owned(),
            false => format!("Start broker {id}, if it does not run. {advertise}"),
        };
        findings.push(Finding::new(problem, fix));
    } else if is_local(&address.host) && !bootstrap.split(',').any(is_local) {
        let problem = format!(
            "Broker {id} advertises {address}, which clients on other machines cannot reach."
        );
        findings.push(Finding::new(problem, advertise));
    }
    if let Some(until_ms) = broker.certificate_valid_until_ms {
        let days = (until_ms - now_ms) / DAY_MS;
        if days < RENEW_DAYS {
            let when = match until_ms - now_ms {
                left_ms if left_ms < 0 => "has expired".to_owned(),
                left_ms if left_ms < DAY_MS => {
                    format!("expires in less than {} hours", left_ms / (DAY_MS / 24) + 1)
                }
                _ => format!("expires in {days} days"),
            };
            findings.push(Finding::new(
                format!("The certificate of broker {id} {when}."),
                format!(
                    "Replace the file ssl.keystore.location of broker {id}; it needs no restart. A certificate in ssl.keystore.certificate.chain needs one"
                ),
            ));
        }
    }
    findings
}

pub(super) fn is_local(host: &str) -> bool {
    let host = host.trim_start_matches('[');
    host.starts_with("localhost") || host.starts_with("127.") || host.starts_with("::1")
}

/// How far the clocks of the nodes are ahead of this machine, in milliseconds. Fenced brokers and
/// nodes of Apache Kafka are missing.
pub(super) async fn clocks(admin: &Admin, state: &ClusterState) -> BTreeMap<BrokerId, i64> {
    let clocks = from_each(&state.brokers, |id| {
        let admin = admin.clone();
        async move {
            let now_ms = || SystemClock::new().wall_ms().0;
            let asked_ms = now_ms();
            // A broker that does not respond is a finding about its address.
            let series = ask(&admin, id, &questions::history(&NodeQuery::Node(1))).await.ok()??;
            Some(ahead_ms(series.get(CLOCK)?.first()?.0, asked_ms, now_ms()))
        }
    });
    clocks.await.into_iter().filter_map(|(id, ahead_ms)| Some((id, ahead_ms?))).collect_tree()
}

/// The node read its clock at some time between the request and the response.
fn ahead_ms(clock_ms: i64, asked_ms: i64, response_ms: i64) -> i64 {
    clock_ms - clock_ms.clamp(asked_ms, response_ms.max(asked_ms))
}

/// Whether the quorum has a leader that all voters follow, and whether the clocks agree with this
/// machine.
pub(super) fn controllers(
    state: &ClusterState,
    mut clocks: BTreeMap<BrokerId, i64>,
    target: &Target,
    now_ms: i64,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let leader = state.quorum.as_ref().ok().and_then(|quorum| quorum.leader_replica());
    let leader_ms = leader.and_then(|leader| leader.last_caught_up_ms);
    if let (Some(leader), Some(clock_ms)) = (leader, leader_ms) {
        clocks.entry(leader.id).or_insert(clock_ms - now_ms);
    }
    for (id, ahead_ms) in clocks.into_iter().filter(|(_, it)| it.abs() > CLOCK_MS_MAX) {
        let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
        let seconds = ahead_ms.abs() / 1000;
        findings.push(Finding::new(
            format!("The clock of node {id} is {seconds} s {direction} the clock of this machine."),
            "timedatectl set-ntp true, on both machines",
        ));
    }
    match &state.quorum {
        Ok(quorum) => {
            findings.extend(missing_voters(quorum, &state.outsiders, target));
            let present = quorum.voters.iter().filter(|it| !state.outsiders.contains(&it.id));
            for voter in present.filter(|it| voter_trouble(state, it).is_some()) {
                findings.push(Finding::new(
                    format!("Controller {} does not follow the active controller.", voter.id),
                    START,
                ));
            }
        }
        Err(error) => findings.push(Finding::new(
            format!("There is no active controller: {error}"),
            "Start a majority of the controllers",
        )),
    }
    findings
}

/// The controllers that run but cannot vote, or else a quorum without a voter to spare.
fn missing_voters(
    quorum: &QuorumDescription,
    outsiders: &[BrokerId],
    target: &Target,
) -> Vec<Finding> {
    let add =
        target.command("metadata-quorum add-controller --controller-config server.properties");
    if outsiders.is_empty() && quorum.voters.len() == 2 {
        let problem = "The quorum has two voters, and fails with either of them.";
        return vec![Finding::new(
            problem,
            format!("Start a third controller, and on its machine: {add}"),
        )];
    }
    let finding = |id: &BrokerId| {
        // The voter with its id is a disk that it no longer has.
        let remove = quorum.voters.iter().find(|it| it.id == *id).map(|old| {
            let line = format!(
                "remove-controller --controller-id {id} --controller-directory-id {}",
                old.directory
            );
            format!("{} && ", target.command(&format!("metadata-quorum {line}")))
        });
        Finding::new(
            format!("Controller {id} runs, but is not a voter."),
            format!(
                "Stop it if it is not needed. Or on its machine: {}{add}",
                remove.unwrap_or_default()
            ),
        )
    };
    outsiders.iter().map(finding).collect()
}

const COMPLETE_UPGRADE: &str = "Complete the upgrade: install the same version on all nodes";

/// Whether all nodes have the same version, and the cluster uses its features.
pub(super) async fn versions(
    admin: &Admin,
    state: &ClusterState,
    brokers: &Result<Vec<BrokerVersions>>,
    target: &Target,
) -> Vec<Finding> {
    let mut by_api: BTreeMap<Vec<(i16, i16, i16)>, Vec<String>> = BTreeMap::new();
    // Brokers that do not respond are findings about their addresses.
    for broker in brokers.iter().flatten() {
        if let Ok(versions) = &broker.versions {
            by_api.entry(versions.offered().to_vec()).or_default().push(broker.node.id.to_string());
        }
    }
    if by_api.len() > 1 {
        let groups: Vec<String> = by_api.into_values().map(|ids| ids.join(", ")).collect();
        return vec![Finding::new(
            format!("The brokers have different versions: {}.", groups.join(" | ")),
            COMPLETE_UPGRADE,
        )];
    }
    let builds = kalda_extensions::builds::summary(&state.builds);
    if builds.len() > 1 {
        return vec![Finding::new(
            format!("An upgrade is unfinished. The nodes run {}.", builds.join("; ")),
            COMPLETE_UPGRADE,
        )];
    }
    match admin.describe_features(None).await {
        Ok(features) => {
            let metadata = features.features.iter().find(|it| it.name == METADATA_VERSION);
            let newest = Release::of_new_clusters();
            let is_old =
                |it: &kalda_client::admin::Feature| it.finalized < newest.level.min(it.max);
            let Some(old) = metadata.filter(|it| is_old(it)) else { return Vec::new() };
            vec![Finding::new(
                format!(
                    "The cluster uses metadata.version {}, and new clusters use {}, which all brokers support.",
                    Release::of_level(old.finalized).map_or("0", |it| it.name),
                    newest.name
                ),
                target.command(&format!("feature upgrade --release {}", newest.name)),
            )]
        }
        Err(error) => unchecked("The features", &error, "Repeat this command".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_client::{Error, HostPort, Node};
    use kalda_model::BrokerId;

    fn broker(host: &str) -> BrokerVersions {
        let address = HostPort { host: host.to_owned(), port: 9092 };
        BrokerVersions {
            node: Node { id: BrokerId(1), address, rack: None },
            versions: Ok(kalda_client::ApiVersionTable::default()),
            certificate_valid_until_ms: None,
        }
    }

    #[test]
    fn an_address_that_only_its_own_machine_reaches_is_a_problem_for_others() {
        assert_eq!(address(&broker("localhost"), "localhost:9092", 0), []);
        assert_eq!(address(&broker("kafka1"), "kafka1:9092", 0), []);
        let found = address(&broker("localhost"), "kafka1:9092", 0);
        assert!(found[0].problem.contains("localhost:9092"), "{found:?}");
    }

    #[test]
    fn a_broker_that_cannot_be_reached_is_named_with_the_reason() {
        let mut broker = broker("kafka1");
        broker.versions = Err(Error::Timeout("no response".to_owned()));
        let found = address(&broker, "kafka1:9092", 0);
        assert!(found[0].problem.contains("broker 1 at kafka1:9092"), "{found:?}");
        assert!(found[0].fix.contains("advertised.listeners"), "{found:?}");
    }

    #[test]
    fn a_slow_response_is_no_wrong_clock() {
        assert_eq!(ahead_ms(17_000, 10_000, 20_000), 0);
        assert_eq!(ahead_ms(27_000, 10_000, 20_000), 7_000);
        assert_eq!(ahead_ms(1_000, 10_000, 20_000), -9_000);
    }

    #[test]
    fn a_certificate_is_renewed_a_month_before_its_end() {
        let mut broker = broker("kafka1");
        broker.certificate_valid_until_ms = Some(31 * DAY_MS);
        assert_eq!(address(&broker, "kafka1:9092", 0), []);
        let found = address(&broker, "kafka1:9092", 2 * DAY_MS);
        assert!(found[0].problem.contains("29 days"), "{found:?}");
    }
}
