//! The state file of kafka-gitops: `docs/specification.md` and the package `domain.state.service` of
//! <https://github.com/devshawn/kafka-gitops>.

use kalda_operations::users::principal;
use kalda_security::CLUSTER_NAME;
use kalda_security::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use kalda_security::ResourceKind::{Cluster, Group, Topic};

use super::{Converted, at, is_true};
use crate::commands::cluster_file::document::{Node, unknown};
use crate::commands::cluster_file::files::load;
use crate::commands::cluster_file::state::Rule;
use crate::failure::Outcome;

pub(super) fn convert(file: &Node, to: &mut Converted) -> Outcome {
    file.only(&["settings", "topics", "services", "users", "customServiceAcls", "customUserAcls"])?;
    if let Some(prefixes) = at(file, &["settings", "topics", "blacklist", "prefixed"]) {
        to.wanted.ignore(prefixes)?;
    }
    if let Some(topics) = at(file, &["settings", "topics"]) {
        to.uses(topics, &["blacklist", "defaults"])?;
    }
    for (name, topic) in &section(file, "topics")? {
        topic.only(&["partitions", "replication", "configs"])?;
        let size =
            |key: &str| topic.get(key).or(at(file, &["settings", "topics", "defaults", key]));
        let sizes = [size("partitions"), size("replication")];
        to.wanted.topic(name, topic, sizes, topic.entries_of("configs")?)?;
    }
    let (services, users) = (section(file, "services")?, section(file, "users")?);
    let describes = is_true(at(file, &["settings", "services", "acls", "describeTopicEnabled"]));
    for (name, node) in &services {
        Service { name, node, describes }.convert(to)?;
    }
    users.iter().try_for_each(|(_, user)| roles(user, to))?;
    for (key, owners) in [("customServiceAcls", &services), ("customUserAcls", &users)] {
        for (name, acls) in file.entries_of(key)? {
            let owner = owners.iter().find(|(owner, _)| owner == name).map(|(_, owner)| owner);
            let owner = owner.ok_or_else(|| acls.error(format!("{name} is not defined")))?;
            acls.entries()?.iter().try_for_each(|(_, acl)| custom(acl, owner, to))?;
        }
    }
    Ok(())
}

/// The entries of a section, which may go on in a file of its own.
fn section(file: &Node, key: &str) -> Outcome<Vec<(String, Node)>> {
    let mut entries = file.entries_of(key)?.to_vec();
    if let Some(path) = at(file, &["settings", "files", key]) {
        for other in load([path.place.beside(path.text()?).as_str()])? {
            entries.extend_from_slice(other.entries_of(key)?);
        }
    }
    Ok(entries)
}

struct Service<'a> {
    name: &'a str,
    node: &'a Node,
    /// Whether each topic also gets an ACL for Describe.
    describes: bool,
}

impl Service<'_> {
    fn convert(&self, to: &mut Converted) -> Outcome {
        let Self { name, node, .. } = *self;
        let only =
            |own: &[&str]| node.only(&[&["type", "principal", "produces"][..], own].concat());
        match node.need("type")?.text()? {
            "application" => {
                only(&["consumes", "group-id"])?;
                self.client(node, node.text_or("group-id", name)?, to)
            }
            "kafka-streams" => {
                only(&["consumes", "application-id"])?;
                let id = node.text_or("application-id", name)?;
                self.client(node, id, to)?;
                let all =
                    [Read, Write, Describe, Delete, Create, Alter, AlterConfigs, DescribeConfigs];
                to.allow(node, Topic, &format!("{id}*"), &all)?;
                to.allow(node, Group, id, &[Read, Describe, Delete])?;
                to.allow(node, Cluster, CLUSTER_NAME, &[DescribeConfigs])
            }
            "kafka-connect" => {
                only(&["group-id", "storage-topics", "connectors"])?;
                self.connect(to)
            }
            other => {
                Err(node.error(unknown(other, &["application", "kafka-streams", "kafka-connect"])))
            }
        }
    }

    fn connect(&self, to: &mut Converted) -> Outcome {
        let Self { name, node, .. } = *self;
        let group = node.text_or("group-id", name)?;
        self.client(node, group, to)?;
        to.allow(node, Group, group, &[Read])?;
        node.get("storage-topics")
            .map(|it| it.only(&["config", "offset", "status"]))
            .transpose()?;
        for (key, kind) in [("config", "configs"), ("offset", "offsets"), ("status", "status")] {
            let own = at(node, &["storage-topics", key]).map(Node::text).transpose()?;
            let usual = format!("connect-{kind}-{name}");
            to.allow(node, Topic, own.unwrap_or(&usual), &[Read, Write])?;
        }
        for (name, connector) in node.entries_of("connectors")? {
            connector.only(&["produces", "consumes"])?;
            self.client(connector, &format!("connect-{name}"), to)?;
        }
        Ok(())
    }

    /// The rights for what `client` produces and consumes.
    fn client(&self, client: &Node, group: &str, to: &mut Converted) -> Outcome {
        for (key, operation) in [("produces", Write), ("consumes", Read)] {
            to.allow_topics(self.node, client.items_of(key), &[operation])?;
            if self.describes {
                to.allow_topics(self.node, client.items_of(key), &[Describe])?;
            }
        }
        match client.items_of("consumes") {
            [] => Ok(()),
            _ => to.allow(self.node, Group, group, &[Read]),
        }
    }
}

fn roles(user: &Node, to: &mut Converted) -> Outcome {
    user.only(&["principal", "roles"])?;
    for role in user.items_of("roles") {
        match role.text()?.to_lowercase().as_str() {
            "writer" => to.allow(user, Topic, "*", &[Write])?,
            "reader" => {
                to.allow(user, Topic, "*", &[Read])?;
                to.allow(user, Group, "*", &[Read])?;
            }
            "operator" => {
                to.allow(user, Cluster, CLUSTER_NAME, &[Describe])?;
                to.allow(user, Topic, "*", &[Describe, DescribeConfigs])?;
                to.allow(user, Group, "*", &[Read, Describe])?;
            }
            other => return Err(role.error(unknown(other, &["reader", "writer", "operator"]))),
        }
    }
    Ok(())
}

fn custom(acl: &Node, owner: &Node, to: &mut Converted) -> Outcome {
    acl.only(&["name", "type", "pattern", "host", "principal", "operation", "permission"])?;
    let who = acl.need("principal").or_else(|_| owner.need("principal"))?;
    let rule = Rule {
        permission: acl.need("permission")?.parsed()?,
        principal: principal(who.text()?),
        resource: acl.need("type")?.parsed()?,
        name: acl.need("name")?.text()?.to_owned(),
        pattern: acl.need("pattern")?.parsed()?,
        host: acl.text_or("host", "*")?.to_owned(),
    };
    to.wanted.rule(rule, acl.need("operation")?.parsed()?, acl)
}
