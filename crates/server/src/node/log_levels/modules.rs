//! The names of modules before they were sorted into rooms. Scripts that set their log levels still work.

use kalda_model::CollectTree as _;

use super::LogLevels;

const CRATE: &str = "kalda_server::";

/// The former path of each module in this crate, and the present one.
const MOVED: &[(&str, &str)] = &[
    ("authorization", "requests::authorization"),
    ("broker", "requests::broker"),
    ("client_quotas", "cluster::client_quotas"),
    ("client_telemetry", "requests::client_telemetry"),
    ("connection", "requests::connection"),
    ("console", "requests::console"),
    ("controlled", "requests::controlled"),
    ("coordinators", "coordinators::runtime"),
    ("cordoned", "cluster::cordoned"),
    ("dispatch", "requests::dispatch"),
    ("gate", "requests::gate"),
    ("groups", "coordinators::groups"),
    ("handlers", "requests::handlers"),
    ("in_order", "node::in_order"),
    ("listener", "start::listener"),
    ("log_levels", "node::log_levels"),
    ("message_sets", "requests::message_sets"),
    ("metrics", "requests::metrics"),
    ("peer", "cluster::peer"),
    ("producer_ids", "coordinators::producer_ids"),
    ("quorum", "cluster::quorum"),
    ("replication_quotas", "replicas::replication_quotas"),
    ("security", "cluster::security"),
    ("shard", "start::shard"),
    ("shares", "coordinators::shares"),
    ("tasks::alter_partition", "replicas::alter_partition"),
    ("tasks::assign_directories", "replicas::assign_directories"),
    ("tasks::broker_lifecycle", "cluster::broker_lifecycle"),
    ("tasks::cleaner", "replicas::cleaner"),
    ("tasks::controller_registration", "cluster::controller_registration"),
    ("tasks::damage", "replicas::damage"),
    ("tasks::directory_move", "replicas::directory_move"),
    ("tasks::housekeeping", "replicas::housekeeping"),
    ("tasks::metadata_publisher", "start::publish"),
    ("tasks::replica_fetcher", "replicas::replica_fetcher"),
    ("transactions", "coordinators::transactions"),
    ("watched", "node::watched"),
    ("wished_directories", "replicas::wished_directories"),
];

/// Adds the present name of each logger that has a former one.
pub(super) fn with_present_names(levels: &LogLevels) -> LogLevels {
    let present = levels.iter().filter_map(|(name, level)| {
        let module = name.strip_prefix(CRATE)?;
        let rest_of = |former: &str| {
            let rest = module.strip_prefix(former)?;
            (rest.is_empty() || rest.starts_with("::")).then_some(rest)
        };
        let (rest, path) = MOVED.iter().find_map(|(old, new)| Some((rest_of(old)?, new)))?;
        Some((format!("{CRATE}{path}{rest}"), *level))
    });
    // A level that was set for the present name counts more.
    present.chain(levels.clone()).collect_tree()
}

#[cfg(test)]
mod tests {
    use tracing::level_filters::LevelFilter;

    use super::*;

    #[test]
    fn former_names_set_the_level_of_the_present_module() {
        let set = |names: &[&str]| {
            let all = names.iter().map(|name| ((*name).to_owned(), LevelFilter::DEBUG));
            let all = with_present_names(&all.collect());
            all.into_keys().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(set(&["kalda_server::gate"]), "kalda_server::gate kalda_server::requests::gate");
        assert_eq!(
            set(&["kalda_server::quorum::driver"]),
            "kalda_server::cluster::quorum::driver kalda_server::quorum::driver"
        );
        assert_eq!(set(&["kalda_raft", "kalda_server::gates"]), "kalda_raft kalda_server::gates");
        for (_, path) in MOVED {
            let file = format!("{}/src/{}", env!("CARGO_MANIFEST_DIR"), path.replace("::", "/"));
            let exists = [format!("{file}.rs"), format!("{file}/mod.rs")];
            assert!(exists.iter().any(|path| std::path::Path::new(path).exists()), "{file}");
        }
    }
}
