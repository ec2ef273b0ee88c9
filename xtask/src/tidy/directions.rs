//! The allowed dependencies between crates, from `docs/decisions/0001-workspace-and-directions.md`.

use crate::workspace::Package;

/// The layers, lowest first. A crate may depend on crates of lower layers.
const LAYERS: &[&[&str]] = &[
    &["kalda-model", "kalda-env", "kalda-json", "kalda-metrics", "kalda-protocol-derive"],
    &["kalda-records", "kalda-protocol", "kalda-schemas"],
    &["kalda-extensions"],
    &[
        "kalda-storage",
        "kalda-raft",
        "kalda-metadata",
        "kalda-security",
        "kalda-registry",
        "kalda-filter",
    ],
    &["kalda-replication", "kalda-controller", "kalda-coordinator", "kalda-tier"],
    &["kalda-partitions"],
    &["kalda-server"],
    &["kalda"],
];

/// The highest layer of the core, which gets time, randomness and disk as arguments and has no
/// async runtime.
const CORE: usize = 4;

/// Allowed dependencies within a layer or outside of the layers, each with its reason.
const EXCEPTIONS: &[(&str, &str)] = &[
    // The clock returns the types of times.
    ("kalda-env", "kalda-model"),
    // The metadata log uses the segments, epochs and recovery of partition logs.
    ("kalda-raft", "kalda-storage"),
    // Brokers use the client's connection for requests to each other.
    ("kalda-server", "kalda-client"),
    // The network is passed in like the clock and the disk. It uses tokio and therefore has no
    // layer.
    ("kalda-server", "kalda-net"),
    ("kalda-server", "kalda-bucket"),
    // The node serves the console, which uses the cluster as a client.
    ("kalda-server", "kalda-console"),
    ("kalda-server", "kalda-http"),
    ("kalda-server", "kalda-web"),
    // A leader evaluates the searches of such clients.
    ("kalda-server", "kalda-inspect"),
    // A broker makes scheduled backups as a client.
    ("kalda-server", "kalda-moves"),
    ("kalda-server", "kalda-operations"),
    // It writes tables in the same way.
    ("kalda-server", "kalda-iceberg"),
];

/// Crates outside of the layers, with the workspace crates that they may use.
const BESIDE: &[(&str, &[&str])] = &[
    ("kalda-net", &[]),
    ("kalda-bucket", &["kalda-model", "kalda-env", "kalda-net"]),
    (
        "kalda-client",
        &[
            "kalda-model",
            "kalda-env",
            "kalda-metrics",
            "kalda-net",
            "kalda-records",
            "kalda-protocol",
            "kalda-security",
            "kalda-bucket",
        ],
    ),
    (
        "kalda-inspect",
        &[
            "kalda-extensions",
            "kalda-model",
            "kalda-filter",
            "kalda-json",
            "kalda-net",
            "kalda-protocol",
            "kalda-records",
            "kalda-registry",
            "kalda-schemas",
            "kalda-security",
            "kalda-client",
        ],
    ),
    ("kalda-web", &[]),
    (
        "kalda-console",
        &[
            "kalda-extensions",
            "kalda-json",
            "kalda-model",
            "kalda-env",
            "kalda-net",
            "kalda-security",
            "kalda-client",
            "kalda-inspect",
            "kalda-moves",
            "kalda-operations",
            "kalda-web",
            "kalda-protocol",
            "kalda-schemas",
        ],
    ),
    (
        "kalda-operations",
        &[
            "kalda-extensions",
            "kalda-model",
            "kalda-env",
            "kalda-metadata",
            "kalda-records",
            "kalda-protocol",
            "kalda-security",
            "kalda-client",
            "kalda-inspect",
        ],
    ),
    (
        "kalda-moves",
        &[
            "kalda-operations",
            "kalda-extensions",
            "kalda-model",
            "kalda-env",
            "kalda-bucket",
            "kalda-records",
            "kalda-protocol",
            "kalda-client",
            "kalda-inspect",
        ],
    ),
    (
        "kalda-iceberg",
        &[
            "kalda-json",
            "kalda-extensions",
            "kalda-model",
            "kalda-env",
            "kalda-bucket",
            "kalda-records",
            "kalda-schemas",
            "kalda-security",
            "kalda-client",
            "kalda-inspect",
        ],
    ),
    (
        "kalda-http",
        &[
            "kalda-model",
            "kalda-env",
            "kalda-net",
            "kalda-security",
            "kalda-client",
            "kalda-inspect",
            "kalda-web",
        ],
    ),
    (
        "kalda-tools",
        &[
            "kalda-extensions",
            "kalda-model",
            "kalda-metadata",
            "kalda-env",
            "kalda-moves",
            "kalda-operations",
            "kalda-bucket",
            "kalda-records",
            "kalda-protocol",
            "kalda-storage",
            "kalda-raft",
            "kalda-security",
            "kalda-client",
            "kalda-iceberg",
            "kalda-inspect",
            "kalda-json",
        ],
    ),
    // The client's tests use it.
    ("kalda-testing", &["kalda-protocol", "kalda-client", "kalda-server"]),
];

/// Crates that may use all others and that no crate may use.
const OUTSIDE: &[&str] = &["kalda-sim", "kalda-bench", "kalda-examples", "kalda-features", "xtask"];

/// Returns complaints about the dependencies in the manifests.
pub(crate) fn check(packages: &[Package]) -> Vec<String> {
    packages.iter().flat_map(of_package).collect()
}

fn of_package(package: &Package) -> Vec<String> {
    let name = package.name.as_str();
    let is_known = layer(name).is_some()
        || BESIDE.iter().any(|(beside, _)| *beside == name)
        || OUTSIDE.contains(&name);
    if !is_known {
        return vec![format!("{name}: is not listed in xtask/src/tidy/directions.rs")];
    }
    let mut complaints = Vec::new();
    for dependency in &package.dependencies {
        let used = dependency.name.as_str();
        if used == "tokio" && layer(name).is_some_and(|layer| layer <= CORE) {
            complaints.push(format!("{name}: a core crate must not depend on tokio"));
        }
        if !dependency.is_own || used == name {
            continue;
        }
        // Tests may use crates of higher layers, for example a server for the client.
        let is_allowed = !OUTSIDE.contains(&used) && (dependency.is_dev || may_use(name, used));
        if !is_allowed {
            complaints.push(format!("{name}: may not depend on {used}"));
        }
    }
    complaints
}

fn may_use(name: &str, used: &str) -> bool {
    if OUTSIDE.contains(&name) || EXCEPTIONS.contains(&(name, used)) {
        return true;
    }
    if let Some((_, allowed)) = BESIDE.iter().find(|(beside, _)| *beside == name) {
        return allowed.contains(&used);
    }
    // The binary combines the server with the client's tools.
    if name == "kalda" && BESIDE.iter().any(|(beside, _)| *beside == used) {
        return true;
    }
    layer(used) < layer(name) && layer(used).is_some()
}

fn layer(name: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::Dependency;

    fn complaints(name: &str, used: &str, is_dev: bool) -> usize {
        let is_own = used != "tokio";
        let dependency = Dependency { name: used.to_owned(), is_own, is_dev };
        check(&[Package {
            name: name.to_owned(),
            is_published: false,
            dependencies: vec![dependency],
        }])
        .len()
    }

    #[test]
    fn a_crate_may_use_lower_layers_but_not_higher_ones() {
        assert_eq!(complaints("kalda-server", "kalda-storage", false), 0);
        assert_eq!(complaints("kalda-storage", "kalda-server", false), 1);
        assert_eq!(complaints("kalda-storage", "kalda-raft", false), 1);
        assert_eq!(complaints("kalda-raft", "kalda-storage", false), 0);
        assert_eq!(complaints("kalda-partitions", "kalda-replication", false), 0);
        assert_eq!(complaints("kalda-partitions", "kalda-server", false), 1);
        assert_eq!(complaints("kalda-partitions", "tokio", false), 0);
    }

    #[test]
    fn the_client_must_not_use_the_server_except_in_tests() {
        assert_eq!(complaints("kalda-client", "kalda-protocol", false), 0);
        assert_eq!(complaints("kalda-client", "kalda-storage", false), 1);
        assert_eq!(complaints("kalda-client", "kalda-server", true), 0);
        assert_eq!(complaints("kalda", "kalda-client", false), 0);
        assert_eq!(complaints("kalda-server", "kalda-client", false), 0);
        assert_eq!(complaints("kalda-client", "kalda-raft", false), 1);
    }

    #[test]
    fn the_core_has_no_runtime_and_no_crate_uses_the_tools() {
        assert_eq!(complaints("kalda-replication", "tokio", true), 1);
        assert_eq!(complaints("kalda-client", "tokio", false), 0);
        assert_eq!(complaints("kalda-server", "xtask", true), 1);
        assert_eq!(complaints("kalda-newcomer", "kalda-model", false), 1);
    }
}
