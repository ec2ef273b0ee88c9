//! Reads Strimzi's `KafkaTopic` and `KafkaUser`: <https://strimzi.io/docs/operators/latest/configuring#type-KafkaTopicSpec-reference>
//! and <https://strimzi.io/docs/operators/latest/configuring#type-KafkaUserSpec-reference>.

use std::collections::BTreeSet;

use kalda_client::admin::QuotaPart;
use kalda_operations::users::ITERATIONS;
use kalda_security::{CLUSTER_NAME, PatternKind, Permission, Principal, ResourceKind};

use super::super::document::{Node, unknown};
use super::super::problems::Problems;
use super::super::state::{Password, Rule, Subject, Wanted};
use super::super::write::variable;
use super::at;
use crate::failure::Outcome;

/// The other kinds in the group `kafka.strimzi.io`: <https://strimzi.io/docs/operators/latest/configuring>.
const OTHER_KINDS: [&str; 8] = [
    "Kafka",
    "KafkaBridge",
    "KafkaConnect",
    "KafkaConnector",
    "KafkaMirrorMaker",
    "KafkaMirrorMaker2",
    "KafkaNodePool",
    "KafkaRebalance",
];

struct Reader<'a> {
    wanted: &'a mut Wanted,
    /// The label `strimzi.io/cluster` of the first resource that has one.
    cluster: Option<String>,
    /// The variables that hold passwords.
    variables: BTreeSet<String>,
}

/// Adds the documents that are resources of Kubernetes.
pub(in super::super) fn add(documents: &[&Node], wanted: &mut Wanted, problems: &mut Problems) {
    let mut reader = Reader { wanted, cluster: None, variables: BTreeSet::new() };
    for document in documents {
        // `kubectl get -o yaml` prints a list.
        let resources = document.get("items").map_or(std::slice::from_ref(*document), Node::items);
        for resource in resources {
            problems.note(reader.resource(resource));
        }
    }
}

impl Reader<'_> {
    fn resource(&mut self, resource: &Node) -> Outcome {
        let kind = resource.need("kind")?.text()?;
        if !["KafkaTopic", "KafkaUser"].contains(&kind) {
            // `--delete` would remove the topic of a misspelt kind.
            let group = resource.get("apiVersion").and_then(|it| it.text().ok());
            let is_strimzis = group.is_some_and(|it| it.starts_with("kafka.strimzi.io/"));
            let is_near = crate::options::nearest(kind, ["KafkaTopic", "KafkaUser"].into_iter());
            if (is_strimzis || is_near.is_some()) && !OTHER_KINDS.contains(&kind) {
                return Err(resource.error(unknown(kind, &["KafkaTopic", "KafkaUser"])));
            }
            self.wanted.left_out.push(format!("{}: the kind {kind} is left out", resource.place));
            return Ok(());
        }
        if let Some(label) = at(resource, &["metadata", "labels", "strimzi.io/cluster"]) {
            let (own, first) =
                (label.text()?, self.cluster.get_or_insert(label.text()?.to_owned()));
            if own != first {
                return Err(
                    label.error(format!("the files are for two clusters, {first} and {own}"))
                );
            }
        }
        let name = resource.need("metadata")?.need("name")?.text()?;
        if kind == "KafkaTopic" { self.topic(name, resource) } else { self.user(name, resource) }
    }

    fn topic(&mut self, name: &str, resource: &Node) -> Outcome {
        let spec = |key| at(resource, &["spec", key]);
        resource
            .get("spec")
            .map(|it| it.only(&["topicName", "partitions", "replicas", "config"]))
            .transpose()?;
        let name = spec("topicName").map_or(Ok(name), Node::text)?;
        if annotation(resource, "strimzi.io/managed") == Some("false") || is_paused(resource) {
            self.leave_out(name, resource);
            self.wanted.ignored.insert(name.to_owned());
            return Ok(());
        }
        self.wanted.sections.insert("topics");
        let configs = spec("config").map(Node::entries).transpose()?.unwrap_or_default();
        self.wanted.topic(name, resource, [spec("partitions"), spec("replicas")], configs)
    }

    fn leave_out(&mut self, name: &str, resource: &Node) {
        let text =
            format!("{}: {name} is left out, because Strimzi would not change it", resource.place);
        self.wanted.left_out.push(text);
    }

    fn user(&mut self, name: &str, resource: &Node) -> Outcome {
        if is_paused(resource) {
            self.leave_out(name, resource);
            self.wanted.paused_users.extend([name.to_owned(), format!("CN={name}")]);
            return Ok(());
        }
        let Some(spec) = resource.get("spec") else { return Ok(()) };
        spec.only(&["authentication", "authorization", "quotas", "template"])?;
        let login = spec.get("authentication").map(|it| it.need("type")).transpose()?;
        let user = match login.map(Node::text).transpose()? {
            None => name.to_owned(),
            Some("tls" | "tls-external") => format!("CN={name}"),
            Some("scram-sha-512") => {
                let iterations = (
                    "SCRAM-SHA-512".to_owned(),
                    ITERATIONS.start().to_string(),
                    spec.place.clone(),
                );
                self.wanted.add(Subject::User(name.to_owned()), resource, vec![iterations])?;
                self.wanted.passwords.insert(
                    name.to_owned(),
                    Password::Variable(variable(name, &mut self.variables)),
                );
                self.wanted.sections.insert("users");
                name.to_owned()
            }
            Some(other) => {
                return Err(login
                    .unwrap_or(spec)
                    .error(unknown(other, &["scram-sha-512", "tls", "tls-external"])));
            }
        };
        if let Some(quotas) = spec.get("quotas") {
            quotas.only(&[
                "producerByteRate",
                "consumerByteRate",
                "requestPercentage",
                "controllerMutationRate",
            ])?;
            self.wanted.sections.insert("quotas");
            self.wanted.named_limits(
                [(QuotaPart::User, Some(user.clone()))].into(),
                quotas,
                camel_case,
            )?;
        }
        let Some(rights) = spec.get("authorization") else { return Ok(()) };
        rights.only(&["type", "acls"])?;
        choice(rights, "type", &[("simple", ())])?;
        self.wanted.sections.insert("acls");
        rights.items_of("acls").iter().try_for_each(|acl| self.acl(&user, acl))
    }

    fn acl(&mut self, user: &str, acl: &Node) -> Outcome {
        use ResourceKind::{Cluster, Group, Topic, TransactionalId};
        acl.only(&["type", "resource", "host", "operation", "operations"])?;
        let of = acl.need("resource")?;
        of.only(&["type", "name", "patternType"])?;
        of.need("type")?;
        let kinds = [
            ("topic", Topic),
            ("group", Group),
            ("cluster", Cluster),
            ("transactionalId", TransactionalId),
        ];
        let resource = choice(of, "type", &kinds)?;
        // As in Strimzi's `SimpleAclRuleResource`, the cluster is always literal.
        let prefix = if resource == Cluster { PatternKind::Literal } else { PatternKind::Prefixed };
        let rule = Rule {
            permission: choice(
                acl,
                "type",
                &[("allow", Permission::Allow), ("deny", Permission::Deny)],
            )?,
            principal: Principal::user(user),
            resource,
            name: if resource == Cluster { CLUSTER_NAME } else { of.need("name")?.text()? }
                .to_owned(),
            pattern: choice(
                of,
                "patternType",
                &[("literal", PatternKind::Literal), ("prefix", prefix)],
            )?,
            host: acl.text_or("host", "*")?.to_owned(),
        };
        let operations = [acl.items_of("operation"), acl.items_of("operations")].concat();
        if operations.is_empty() {
            return Err(acl.error("operations is missing"));
        }
        operations.iter().try_for_each(|it| self.wanted.rule(rule.clone(), it.parsed()?, it))
    }
}

fn annotation<'a>(resource: &'a Node, key: &str) -> Option<&'a str> {
    at(resource, &["metadata", "annotations", key])?.text().ok()
}

fn is_paused(resource: &Node) -> bool {
    annotation(resource, "strimzi.io/pause-reconciliation")
        .is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// The meaning of a word. The first is the default.
fn choice<T: Copy>(node: &Node, key: &str, all: &[(&str, T)]) -> Outcome<T> {
    let word = node.text_or(key, all[0].0)?;
    let found = all.iter().find(|(known, _)| *known == word).map(|(_, meaning)| *meaning);
    found.ok_or_else(|| {
        node.get(key)
            .unwrap_or(node)
            .error(unknown(word, &Vec::from_iter(all.iter().map(|it| it.0))))
    })
}

/// `producer_byte_rate` is `producerByteRate`.
fn camel_case(name: &str) -> String {
    let word = |(at, word): (usize, &str)| {
        if at == 0 { word.to_owned() } else { word[..1].to_uppercase() + &word[1..] }
    };
    name.split('_').enumerate().map(word).collect()
}
