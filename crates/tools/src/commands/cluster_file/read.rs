//! Reads the documents of a cluster file, and refuses what is wrong in every cluster. Pure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kalda_client::admin::{QuotaEntity, QuotaPart};
use kalda_extensions::settings::TOPIC_RULE;
use kalda_operations::users::{ITERATIONS, MECHANISMS, Role, principal};
use kalda_security::quota::{QuotaKind, check_alteration};
use kalda_security::{CLUSTER_NAME, Host, Operation, PatternKind, Permission, ResourceKind};

use super::convert::strimzi;
use super::document::{Node, SourceLine, unknown};
use super::problems::Problems;
use super::rules;
use super::state::{
    DEFAULT, PARTITIONS, Password, REPLICAS, RESOURCES, Rule, SECTIONS, Settings, Subject, Wanted,
};
use crate::failure::Outcome;
use kalda_operations::units;

/// A setting with its line.
type Setting = (String, String, SourceLine);

const QUOTA_PARTS: [QuotaPart; 3] = [QuotaPart::User, QuotaPart::ClientId, QuotaPart::Ip];
const IGNORED: &str = "ignore-topics";

pub(super) fn read(documents: &[Node]) -> Outcome<Wanted> {
    let (of_kubernetes, own): (Vec<_>, Vec<_>) =
        documents.iter().partition(|it| it.get("apiVersion").is_some());
    let (mut wanted, mut problems) = (Wanted::default(), Problems::default());
    for document in own {
        for (key, node) in problems.note(document.entries()).unwrap_or_default() {
            wanted.sections.extend(SECTIONS.into_iter().find(|section| *section == key.as_str()));
            wanted.section(key, node, &mut problems);
        }
    }
    strimzi::add(&of_kubernetes, &mut wanted, &mut problems);
    problems.end().map(|()| wanted)
}

impl Wanted {
    fn section(&mut self, key: &str, section: &Node, problems: &mut Problems) {
        let is_list = matches!(key, "quotas" | "acls") || (key == "topics" && section.is_list());
        if is_list {
            for item in section.items() {
                problems.note(self.item(key, item));
            }
        } else if SECTIONS.contains(&key) {
            for (name, node) in problems.note(section.entries()).unwrap_or_default() {
                problems.note(self.entry(key, name, node));
            }
        } else if key == IGNORED {
            problems.note(self.ignore(section));
        } else if !key.starts_with("x-") {
            // Those are a place for anchors, as in the files of Docker Compose.
            let text = unknown(key, &[&SECTIONS[..], &[IGNORED][..]].concat());
            let hint =
                if text.ends_with('?') { "" } else { ". A key for anchors must begin with x-" };
            problems.note::<()>(Err(section.error(text + hint)));
        }
    }

    fn item(&mut self, section: &str, node: &Node) -> Outcome {
        match (section, node.get("role")) {
            ("quotas", _) => self.quota(node),
            ("acls", Some(role)) => self.role(node, role.parsed()?),
            ("acls", None) => self.acl(node),
            // The values of the Helm chart have this form, and the other two names.
            _ => {
                node.only(&[
                    "name",
                    PARTITIONS,
                    REPLICAS,
                    "configs",
                    "replicationFactor",
                    "config",
                ])?;
                let sizes =
                    [node.get(PARTITIONS), node.get(REPLICAS).or(node.get("replicationFactor"))];
                let configs = [node.entries_of("configs")?, node.entries_of("config")?].concat();
                self.topic(node.need("name")?.text()?, node, sizes, &configs)
            }
        }
    }

    fn entry(&mut self, section: &str, name: &str, node: &Node) -> Outcome {
        let subject = match section {
            "topics" => {
                node.only(&[PARTITIONS, REPLICAS, "configs"])?;
                let sizes = [node.get(PARTITIONS), node.get(REPLICAS)];
                return self.topic(name, node, sizes, node.entries_of("configs")?);
            }
            "users" => return self.user(name, node),
            "topic-rules" => return self.topic_rule(name, node),
            "brokers" => Subject::Broker,
            "groups" => Subject::Group,
            _ => Subject::ClientMetrics,
        };
        if let Some((_, rule)) = node.entries()?.iter().find(|(key, _)| key.starts_with(TOPIC_RULE))
        {
            return Err(rule.error("a rule belongs in the section topic-rules"));
        }
        self.add(subject(name.to_owned()), node, settings(node.entries()?)?)
    }

    fn topic_rule(&mut self, name: &str, node: &Node) -> Outcome {
        let mut limits = Vec::new();
        for (key, limit) in node.entries()? {
            let text = rules::plain(key, &limit.setting()?);
            if text.contains(';') || key.contains([';', '=']) {
                return Err(limit.error("a limit cannot contain a semicolon"));
            }
            limits.push((key.clone(), text, limit.place.clone()));
        }
        if limits.is_empty() {
            return Err(node.error("the rule has no limit"));
        }
        if name.len() > 1 && name.starts_with('*') && name.ends_with('*') {
            return Err(node.error("a rule is for a prefix or for a suffix"));
        }
        let prefix = if name == DEFAULT { "" } else { name.trim_end_matches('*') };
        self.add(Subject::TopicRule(prefix.to_owned()), node, limits)
    }

    pub(super) fn ignore(&mut self, prefixes: &Node) -> Outcome {
        for node in prefixes.items() {
            let prefix = node.text()?.trim_end_matches('*');
            if prefix.contains(['*', '^', '?', ',', ' ']) {
                return Err(node.error(format!("{prefix} is not the beginning of a topic's name")));
            }
            self.ignored.insert(prefix.to_owned());
        }
        Ok(())
    }

    pub(super) fn add(&mut self, subject: Subject, node: &Node, settings: Vec<Setting>) -> Outcome {
        match (self.places.get(&subject), &subject) {
            // Roles overlap.
            (Some(_), Subject::Acl(..)) => return Ok(()),
            (Some((first, _)), _) => {
                return Err(node.error(format!("{subject} is also at {first}")));
            }
            (None, _) => {}
        }
        let (mut values, mut places) = (Settings::new(), BTreeMap::new());
        for (key, value, place) in settings {
            values.insert(key.clone(), value);
            places.insert(key, place);
        }
        self.places.insert(subject.clone(), (node.place.clone(), places));
        self.state.insert(subject, values);
        Ok(())
    }

    pub(super) fn topic(
        &mut self,
        name: &str,
        node: &Node,
        [partitions, replicas]: [Option<&Node>; 2],
        configs: &[(String, Node)],
    ) -> Outcome {
        kalda_model::validate_topic_name(name).map_err(|invalid| node.error(invalid))?;
        let mut all = settings(configs)?;
        let sizes = [(PARTITIONS, partitions, i32::MAX), (REPLICAS, replicas, i16::MAX.into())];
        for (key, size, max) in sizes {
            all.extend(size.map(|size| number(key, size, 1..=max)).transpose()?);
        }
        self.add(Subject::Topic(name.to_owned()), node, all)
    }

    fn user(&mut self, name: &str, node: &Node) -> Outcome {
        if let Some(password) = node.get("password") {
            let text = "a password does not belong in this file: use password-env or password-file";
            return Err(password.error(text));
        }
        if name.is_empty() {
            return Err(node.error("the name of the user is empty"));
        }
        node.only(&["password-env", "password-file", "mechanisms"])?;
        let password = match (node.get("password-env"), node.get("password-file")) {
            (Some(_), Some(file)) => return Err(file.error("the user also has password-env")),
            (Some(name), None) => Some(Password::Variable(name.text()?.to_owned())),
            (None, Some(file)) => Some(Password::File(file.place.beside(file.text()?))),
            (None, None) => None,
        };
        self.passwords.extend(password.map(|password| (name.to_owned(), password)));
        let names = MECHANISMS.map(|mechanism| mechanism.name());
        node.get("mechanisms").map(|mechanisms| mechanisms.only(&names)).transpose()?;
        let mechanisms = node.entries_of("mechanisms")?.iter();
        let all = mechanisms.map(|(name, iterations)| number(name, iterations, ITERATIONS));
        self.add(Subject::User(name.to_owned()), node, all.collect::<Outcome<_>>()?)
    }

    fn quota(&mut self, node: &Node) -> Outcome {
        let (parts, kinds) =
            (QUOTA_PARTS.map(QuotaPart::name), QuotaKind::ALL.map(QuotaKind::name));
        node.only(&[&parts[..], &kinds[..]].concat())?;
        let mut entity = QuotaEntity::new();
        for part in QUOTA_PARTS {
            if let Some(name) = node.get(part.name()).map(Node::text).transpose()? {
                entity.insert(part, (name != DEFAULT).then(|| name.to_owned()));
            }
        }
        self.limits(entity, node)
    }

    /// Adds the quotas that are among the keys of `node`.
    pub(super) fn limits(&mut self, entity: QuotaEntity, node: &Node) -> Outcome {
        self.named_limits(entity, node, str::to_owned)
    }

    /// The same for a file in which `name_of` gives the key of each quota.
    pub(super) fn named_limits(
        &mut self,
        entity: QuotaEntity,
        node: &Node,
        name_of: fn(&str) -> String,
    ) -> Outcome {
        let parts: Vec<_> = entity.iter().map(|(part, it)| (part.name(), it.as_deref())).collect();
        let mut all = Vec::new();
        for key in QuotaKind::ALL.map(QuotaKind::name) {
            let Some(limit) = node.get(&name_of(key)) else { continue };
            let text = units::plain(key, limit.text()?);
            let value = text.parse::<f64>().ok().filter(|value| value.is_finite());
            let value = value.ok_or_else(|| limit.error(format!("{text} is not a number")))?;
            check_alteration(&parts, key, Some(value)).map_err(|why| limit.error(why))?;
            all.push((key.to_owned(), value.to_string(), limit.place.clone()));
        }
        self.add(Subject::Quota(entity), node, all)
    }

    fn role(&mut self, node: &Node, role: Role) -> Outcome {
        node.only(&["principal", "role", "prefix"])?;
        let prefix = node.get("prefix").map(Node::text).transpose()?;
        let acls = role.acls(node.need("principal")?.text()?, prefix, None);
        for acl in acls.map_err(|why| node.error(why))? {
            self.add(acl.into(), node, Vec::new())?;
        }
        Ok(())
    }

    fn acl(&mut self, node: &Node) -> Outcome {
        let keys = RESOURCES.map(|(key, _)| key);
        node.only(
            &[&["principal", "allow", "deny", "pattern", "host", "role"][..], &keys[..]].concat(),
        )?;
        if node.items_of("allow").is_empty() && node.items_of("deny").is_empty() {
            return Err(node.error("an ACL needs allow, deny or role"));
        }
        if keys.iter().all(|key| node.items_of(key).is_empty()) {
            return Err(node.error(format!("an ACL needs one of {}", keys.join(", "))));
        }
        let pattern: Option<PatternKind> = node.get("pattern").map(Node::parsed).transpose()?;
        let names = RESOURCES
            .iter()
            .flat_map(|(key, kind)| node.items_of(key).iter().map(move |name| (*kind, name)));
        for (resource, named) in names {
            let name = named.text()?;
            // As in `acls grant`, a star at the end means a prefix.
            let (pattern, name) = pattern.map_or_else(|| starred(name), |pattern| (pattern, name));
            for (key, permission) in [("allow", Permission::Allow), ("deny", Permission::Deny)] {
                let rule = Rule {
                    permission,
                    principal: principal(node.need("principal")?.text()?),
                    resource,
                    name: name.to_owned(),
                    pattern,
                    host: node.text_or("host", "*")?.to_owned(),
                };
                for operation in node.items_of(key) {
                    self.rule(rule.clone(), operation.parsed()?, operation)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn rule(&mut self, rule: Rule, operation: Operation, node: &Node) -> Outcome {
        if rule.name.is_empty() || rule.principal.name.is_empty() {
            return Err(node.error("a name in this ACL is empty"));
        }
        if rule.resource == ResourceKind::Cluster && rule.name != CLUSTER_NAME {
            return Err(node.error(format!("the name of the cluster in an ACL is {CLUSTER_NAME}")));
        }
        if rule.host.contains('/') && !Host::new(&rule.host).is_useful() {
            return Err(node.error(format!("{} is not a range of addresses", rule.host)));
        }
        self.add(Subject::Acl(rule, operation), node, Vec::new())
    }
}

/// `orders.*` is the prefix `orders.`.
pub(super) fn starred(name: &str) -> (PatternKind, &str) {
    match name.strip_suffix('*') {
        None | Some("") => (PatternKind::Literal, name),
        Some(prefix) => (PatternKind::Prefixed, prefix),
    }
}

fn settings(entries: &[(String, Node)]) -> Outcome<Vec<Setting>> {
    let setting = |(key, node): &(String, Node)| match key.as_str() {
        PARTITIONS | REPLICAS => Err(node.error(format!("{key} belongs directly below a topic"))),
        _ => {
            let value = units::plain(key, &node.setting()?);
            match units::missed_units(key, &value) {
                Some(units) => Err(node.error(format!("{key} takes {units}, not {value}"))),
                None => Ok((key.clone(), value, node.place.clone())),
            }
        }
    };
    entries.iter().map(setting).collect()
}

fn number(key: &str, node: &Node, range: RangeInclusive<i32>) -> Outcome<Setting> {
    let (text, from, to) = (node.text()?, range.start(), range.end());
    match text.parse::<i32>() {
        Ok(number) if range.contains(&number) => {
            Ok((key.to_owned(), number.to_string(), node.place.clone()))
        }
        _ => Err(node.error(format!("{key} takes a number from {from} to {to}, not {text}"))),
    }
}
