//! Reloads certificates when their files or the dynamic settings `listener.name.….ssl.*` change, so that
//! no restart is needed before they expire.
//!
//! The files are compared regularly, because mounted volumes of Kubernetes report no changes. A key,
//! its certificates and the trusted authorities are often replaced one after the other, so the node
//! keeps the old set until all of the new one can be loaded and fits together. Open connections
//! continue.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kalda_metadata::ConfigMap;
use kalda_metadata::config::listener_store_key;
use kalda_model::CollectTree as _;
use kalda_security::tls::{OwnCertificate, files};

use super::listener::tls_config;
use super::warnings::{check_certificates, warn_of_open_listeners, warn_of_rights};
use super::{ListenerSecurity, ListenerSettings, PeerSecurity};
use crate::cluster::BoundListener;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::node::Node;
use crate::node::locations::{self, key_stores};

/// The interval of the comparison.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// The time of the last change and the size of each file. `None` if it cannot be read.
type Stamps = BTreeMap<PathBuf, Option<(SystemTime, u64)>>;

/// The dynamic settings of this node's listeners, without `listener.name.`.
type Altered = BTreeMap<String, String>;

/// Everything whose change needs a reload.
#[derive(Clone, PartialEq, Debug)]
struct Seen {
    stamps: Stamps,
    altered: Altered,
}

/// Replaces the certificates of all listeners and of this node's own connections after a change, until
/// the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    warn_of_open_listeners(&cluster);
    if with_tls(&cluster).next().is_none() {
        warn_of_rights(&cluster);
        let mut changes = cluster.listeners.changes.subscribe();
        tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            () = changes.wait_for(|()| with_tls(&cluster).next().is_some()) => {}
        }
    }
    let of_start = Seen { stamps: stamps(&cluster, &cluster.node.config), altered: Altered::new() };
    // Reading a key store takes up to a second, because its password is hashed many times.
    let for_thread = Arc::clone(&cluster);
    let checked = tokio::task::spawn_blocking(move || {
        check_certificates(&for_thread, &for_thread.node.config);
        warn_of_rights(&for_thread);
        trusts_itself(&for_thread.node.config)
    });
    let mut trusts = checked.await.unwrap_or(false);
    let mut published = cluster.node.subscribe();
    let (mut loaded, mut refused) = (of_start, None);
    let mut tried = Altered::new();
    loop {
        tokio::select! {
            biased;
            () = cluster.node.stopping() => return,
            () = published.wait_for(|_| altered(&cluster.node) != tried) => {}
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        let for_thread = Arc::clone(&cluster);
        let before = loaded.clone();
        let looked = tokio::task::spawn_blocking(move || {
            let altered = altered(&for_thread.node);
            let config = with(&for_thread.node.config, &altered);
            let now = Seen { stamps: stamps(&for_thread, &config), altered };
            (now != before).then(|| {
                let allowed = locations::check(&for_thread.node, &key_stores(&now.altered));
                let reloaded = allowed.and_then(|()| reload(&for_thread, &config, trusts));
                if reloaded.is_ok() {
                    check_certificates(&for_thread, &config);
                }
                (now, reloaded)
            })
        });
        let Ok(Some((now, reloaded))) = looked.await else { continue };
        tried = now.altered.clone();
        match reloaded {
            Ok(trusts_now) => {
                tracing::info!(
                    "new connections use the changed certificates: {}",
                    now.since(&loaded)
                );
                (trusts, loaded) = (trusts_now, now);
            }
            // Tried again each time, but reported once.
            Err(problem) if refused.as_ref() != Some(&now) => {
                tracing::warn!("the changed certificates are not used yet: {problem}");
                refused = Some(now);
            }
            Err(_) => {}
        }
    }
}

impl Seen {
    /// The names of the changed files and settings.
    fn since(&self, before: &Self) -> String {
        let files = self.stamps.iter().filter(|(path, it)| before.stamps.get(*path) != Some(*it));
        let files = files.map(|(path, _)| path.display().to_string());
        let names = self.altered.iter().filter(|(name, it)| before.altered.get(*name) != Some(*it));
        let names = names.map(|(name, _)| format!("listener.name.{name}"));
        files.chain(names).collect::<Vec<_>>().join(", ")
    }
}

/// Checks that the certificates can be loaded with the dynamic settings `own`. Waits for the disk.
pub(crate) fn check(cluster: &Cluster, own: &ConfigMap) -> Result<(), String> {
    let config = with_stores(&cluster.node, own)?;
    let must_trust = trusts_itself(&with(&cluster.node.config, &altered(&cluster.node)));
    load(cluster, &config, must_trust).map(drop)
}

/// The configuration with the key stores and trust stores in `own`, if the broker allows their files.
pub(crate) fn with_stores(node: &Node, own: &ConfigMap) -> Result<BrokerConfig, String> {
    let altered = stores_in(own);
    locations::check(node, &key_stores(&altered))?;
    Ok(with(&node.config, &altered))
}

fn altered(node: &Node) -> Altered {
    stores_in(&node.own_settings())
}

fn stores_in(own: &ConfigMap) -> Altered {
    let of_stores = own.iter().filter(|(name, _)| listener_store_key(name).is_some());
    let named = of_stores.filter_map(|(name, value)| {
        Some((name.strip_prefix("listener.name.")?.to_owned(), value.clone()))
    });
    named.collect_tree()
}

/// The configuration with these dynamic settings.
fn with(config: &BrokerConfig, altered: &Altered) -> BrokerConfig {
    let mut config = config.clone();
    config.listener_values.extend(altered.clone());
    config
}

fn with_tls(cluster: &Cluster) -> impl Iterator<Item = &BoundListener> {
    cluster.listeners.iter().filter(|bound| bound.security.protocol.has_tls() && !bound.is_closed())
}

/// The files of all listeners with TLS.
fn stamps(cluster: &Cluster, config: &BrokerConfig) -> Stamps {
    let files = with_tls(cluster).flat_map(|bound| {
        let settings = ListenerSettings { config, listener: &bound.listener.name };
        files(&|name| settings.get(name))
    });
    let stamp = |path: &PathBuf| {
        let metadata = std::fs::metadata(path).ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    };
    files.map(|path| (path.clone(), stamp(&path))).collect_tree()
}

/// Whether nodes with these settings accept each other's certificates.
fn trusts_itself(config: &BrokerConfig) -> bool {
    let listeners =
        [&config.inter_broker_listener].into_iter().chain(&config.quorum.listener_names);
    let mut with_tls =
        listeners.filter(|name| config.protocol_of(name).is_ok_and(|protocol| protocol.has_tls()));
    !config.is_alone()
        && with_tls.all(|listener| {
            let settings = ListenerSettings { config, listener };
            let is_trusted =
                OwnCertificate::is_trusted_by_its_own_store(&|name| settings.get(name));
            is_trusted.unwrap_or(false)
        })
}

/// What a reload replaces.
struct Loaded {
    listeners: Vec<(Arc<ListenerSecurity>, Arc<rustls::ServerConfig>)>,
    peers: PeerSecurity,
    trusts: bool,
}

/// Loads everything. If the nodes accepted each other's certificates before, the new set must allow that
/// too: the trust store may still have to be replaced.
fn load(cluster: &Cluster, config: &BrokerConfig, must_trust: bool) -> Result<Loaded, String> {
    let listeners = with_tls(cluster).map(|bound| {
        tls_config(config, &bound.listener).map(|tls| (Arc::clone(&bound.security), tls))
    });
    let listeners = listeners.collect::<Result<_, _>>()?;
    let peers = PeerSecurity::load(config)?;
    let trusts = trusts_itself(config);
    if must_trust && !trusts {
        return Err("ssl.truststore.* does not trust the certificate in ssl.keystore.*, so the nodes would refuse each other".to_owned());
    }
    Ok(Loaded { listeners, peers, trusts })
}

/// Loads everything, and then replaces everything. Returns whether the nodes accept each other's
/// certificates.
fn reload(cluster: &Cluster, config: &BrokerConfig, must_trust: bool) -> Result<bool, String> {
    let loaded = load(cluster, config, must_trust)?;
    for (security, tls) in loaded.listeners {
        security.replace_tls(tls);
    }
    cluster.peer_security.replace(&loaded.peers);
    Ok(loaded.trusts)
}

#[cfg(test)]
mod tests {
    use kalda_security::tls::authority::{Authority, Validity};

    use super::*;
    use crate::{BrokerConfig, Server};

    /// The key and the certificate are replaced one after the other.
    #[test]
    fn the_old_set_stays_until_the_new_one_fits_together() {
        let home = tempfile::tempdir().unwrap();
        let store = home.path().join("node.pem");
        let now = std::time::UNIX_EPOCH.elapsed().unwrap();
        let validity = Validity { now_ms: now.as_millis() as u64, days: 2 };
        let (authority, _) = Authority::create("authority", validity).unwrap();
        let [old, new] = ["old", "new"].map(|name| authority.issue(name, &[], validity).unwrap());
        let write = |key: &str, certificate: &str| {
            std::fs::write(&store, format!("{key}{certificate}")).unwrap();
        };
        write(&old.key, &old.certificate);
        let settings = [
            ("listeners", "SSL://127.0.0.1:0"),
            ("log.dirs", home.path().to_str().unwrap()),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", store.to_str().unwrap()),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (config, _) = BrokerConfig::load(None, [], &settings).unwrap();
        let server = Server::start(config).unwrap();
        let broker = server.broker();
        let tls = || broker.cluster.listeners[0].security.tls().unwrap();
        let before = tls();
        write(&new.key, &old.certificate);
        assert!(
            reload(&broker.cluster, &broker.node.config, false)
                .unwrap_err()
                .contains("ssl.keystore.location")
        );
        assert!(Arc::ptr_eq(&before, &tls()));
        write(&new.key, &new.certificate);
        reload(&broker.cluster, &broker.node.config, false).unwrap();
        assert!(!Arc::ptr_eq(&before, &tls()));
        server.stop();
        server.wait().unwrap();
    }
}
