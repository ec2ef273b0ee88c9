//! The nodes in the directory of `kalda secure`: which ones exist, and the ids of new ones.
//!
//! The first call decides on the cluster id and on the first controllers, and writes both to
//! `cluster.properties`. All later nodes join the running cluster.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use kalda_client::{HostPort, Properties};
use kalda_model::Uuid;

use super::{CONTROLLER_PORT, failed};
use crate::failure::{Failure, Outcome};
use crate::random_id::random_uuid;
use crate::whole_file::{Readers, write_new};

/// The file with the cluster id and the first controllers.
const FILE: &str = "cluster.properties";
/// The number of controllers. More of them would only make each change slower.
const CONTROLLERS_MAX: usize = 5;

/// The nodes by host.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    /// What `storage format` needs at the first start. `None` if an earlier release wrote the
    /// files, whose controllers are static.
    first: Option<First>,
    nodes: BTreeMap<String, Node>,
}

/// The first controllers, in the form of `--initial-controllers`.
#[derive(Clone, PartialEq, Eq, Debug)]
struct First {
    cluster_id: String,
    controllers: String,
}

/// A node with a properties file, or one that was only planned.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Node {
    id: u32,
    /// The address of its controller; `None` for a node that is only a broker.
    controller: Option<HostPort>,
}

/// A new node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct NewNode {
    pub(super) host: String,
    pub(super) id: u32,
    pub(super) is_controller: bool,
}

/// The first start of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Start {
    /// It must be formatted as one of the first controllers.
    First,
    /// It joins the running cluster.
    Join,
}

impl Cluster {
    /// Reads the files in `dir`. In an empty directory, `hosts` are the first nodes.
    pub(super) fn open(dir: &Path, hosts: &[String]) -> Outcome<Self> {
        let mut cluster = Self { first: None, nodes: nodes(dir)? };
        let path = dir.join(FILE);
        if cluster.nodes.is_empty() && !path.exists() {
            let first = First::of(hosts);
            let text = format!(
                "# `kalda secure` reads this file when it adds nodes.\ncluster.id={}\ninitial.controllers={}\n",
                first.cluster_id, first.controllers
            );
            write_new(&path, &text, Readers::Owner).map_err(|error| failed(&path, &error))?;
        }
        if path.exists() {
            let first = First::read(&path)?;
            for (host, node) in first.nodes().ok_or_else(|| {
                failed(&path, &"initial.controllers is not of the form ID@HOST:PORT:DIRECTORY-ID")
            })? {
                cluster.nodes.entry(host).or_insert(node);
            }
            cluster.first = Some(first);
        }
        Ok(cluster)
    }

    /// The node for `host`, with the next free id if it is new.
    pub(super) fn node(&mut self, host: &str) -> NewNode {
        let next = self.nodes.values().map(|node| node.id + 1).max().unwrap_or(1);
        let controllers = self.nodes.values().filter(|node| node.controller.is_some()).count();
        let controller = (controllers < CONTROLLERS_MAX).then(|| address(host));
        let node =
            self.nodes.entry(host.to_owned()).or_insert(Node { id: next, controller }).clone();
        NewNode { host: host.to_owned(), id: node.id, is_controller: node.controller.is_some() }
    }

    /// The number of nodes.
    pub(super) fn size(&self) -> usize {
        self.nodes.len()
    }

    /// How the node for `host` starts for the first time.
    pub(super) fn start(&self, host: &str) -> Start {
        let first = self.first.as_ref().and_then(First::nodes).unwrap_or_default();
        if first.contains_key(host) { Start::First } else { Start::Join }
    }

    /// Whether the controllers are static, so that a new one does not vote yet.
    pub(super) fn is_static(&self) -> bool {
        self.first.is_none()
    }

    /// The arguments of `storage format` for the first controllers.
    pub(super) fn format_arguments(&self) -> Option<String> {
        let First { cluster_id, controllers } = self.first.as_ref()?;
        Some(format!("-t {cluster_id} -I {controllers}"))
    }

    /// The value of `controller.quorum.bootstrap.servers`.
    pub(super) fn bootstrap_servers(&self) -> String {
        let mut nodes: Vec<&Node> = self.nodes.values().collect();
        nodes.sort_by_key(|node| node.id);
        let addresses = nodes.iter().filter_map(|node| node.controller.as_ref());
        addresses.map(ToString::to_string).collect::<Vec<_>>().join(",")
    }
}

impl First {
    fn of(hosts: &[String]) -> Self {
        let controller =
            |(id, host): (usize, &String)| format!("{id}@{}:{}", address(host), random_uuid());
        let controllers = (1..).zip(hosts).take(CONTROLLERS_MAX).map(controller);
        Self {
            cluster_id: random_uuid().to_string(),
            controllers: controllers.collect::<Vec<_>>().join(","),
        }
    }

    fn read(path: &Path) -> Outcome<Self> {
        let settings = fs::read(path).map_err(|error| failed(path, &error))?;
        let settings = Properties::from_bytes(&settings);
        let value = |key: &str| {
            let value = settings.get(key).map(str::to_owned);
            value.ok_or_else(|| failed(path, &format!("{key} is missing")))
        };
        Ok(Self { cluster_id: value("cluster.id")?, controllers: value("initial.controllers")? })
    }

    fn nodes(&self) -> Option<BTreeMap<String, Node>> {
        let node = |entry: &str| {
            let (id, rest) = entry.split_once('@')?;
            let (address, directory) = rest.rsplit_once(':')?;
            let _directory: Uuid = directory.parse().ok()?;
            let address = HostPort::parse(address)?;
            Some((address.host.clone(), Node { id: id.parse().ok()?, controller: Some(address) }))
        };
        self.controllers.split(',').map(node).collect()
    }
}

fn address(host: &str) -> HostPort {
    HostPort { host: host.to_owned(), port: CONTROLLER_PORT }
}

/// The nodes with a properties file in `dir`, which is named after their host.
fn nodes(dir: &Path) -> Outcome<BTreeMap<String, Node>> {
    let mut nodes = BTreeMap::new();
    for entry in fs::read_dir(dir).map_err(|error| failed(dir, &error))? {
        let path = entry.map_err(|error| failed(dir, &error))?.path();
        let is_settings = path.extension().is_some_and(|kind| kind == "properties");
        let Some(host) = path.file_stem().and_then(|stem| stem.to_str()) else { continue };
        if !is_settings {
            continue;
        }
        let settings = fs::read(&path).map_err(|error| failed(&path, &error))?;
        let settings = Properties::from_bytes(&settings);
        if settings.get("listeners").is_none() {
            continue;
        }
        let id = settings.get("node.id").and_then(|id| id.trim().parse().ok());
        let id = id.ok_or_else(|| {
            Failure::Message(format!(
                "{} is the file of a single node, which other nodes cannot join: choose another --dir",
                path.display()
            ))
        })?;
        nodes.insert(host.to_owned(), Node { id, controller: controller(&settings) });
    }
    Ok(nodes)
}

/// The address of a node's controller in its settings.
fn controller(settings: &Properties) -> Option<HostPort> {
    let name = settings.get("controller.listener.names")?.split(',').next()?.trim();
    let listeners = settings.get("advertised.listeners").or(settings.get("listeners"))?;
    let is_named = |it: &&str| it.split_once("://").is_some_and(|(own, _)| own.trim() == name);
    HostPort::parse(listeners.split(',').find(is_named)?.trim())
}
