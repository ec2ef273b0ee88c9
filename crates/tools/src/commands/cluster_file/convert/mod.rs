//! Reads the files of other tools, with the topic names and the ACLs that those tools derive.

mod gitops;
mod julie;
pub(super) mod strimzi;

use kalda_operations::users::principal;
use kalda_security::{Operation, Permission, ResourceKind};

use super::document::Node;
use super::read::starred;
use super::state::{Rule, Wanted};
use crate::failure::{Failure, Outcome};

#[derive(Default)]
pub(super) struct Converted {
    pub(super) wanted: Wanted,
}

pub(super) fn from(tool: &str, documents: &[Node]) -> Outcome<Converted> {
    let mut converted = Converted::default();
    match tool {
        "julie" => julie::convert(documents, &mut converted)?,
        "kafka-gitops" => {
            documents.iter().try_for_each(|it| gitops::convert(it, &mut converted))?
        }
        "strimzi" => converted.wanted = super::read::read(documents)?,
        _ => {
            return Err(Failure::usage(format!(
                "--from takes julie, kafka-gitops or strimzi, not {tool}"
            )));
        }
    }
    Ok(converted)
}

impl Converted {
    /// Gives rights to the `principal` of `owner`. A star at the end of `name` makes it a prefix.
    fn allow(
        &mut self,
        owner: &Node,
        resource: ResourceKind,
        name: &str,
        operations: &[Operation],
    ) -> Outcome {
        let (pattern, name) = starred(name);
        let rule = Rule {
            permission: Permission::Allow,
            principal: principal(owner.need("principal")?.text()?),
            resource,
            name: name.to_owned(),
            pattern,
            host: "*".to_owned(),
        };
        operations.iter().try_for_each(|it| self.wanted.rule(rule.clone(), *it, owner))
    }

    fn allow_topics(&mut self, owner: &Node, topics: &[Node], operations: &[Operation]) -> Outcome {
        let kind = ResourceKind::Topic;
        topics.iter().try_for_each(|topic| self.allow(owner, kind, topic.text()?, operations))
    }

    /// Reports the other keys of `node` as left out.
    fn uses(&mut self, node: &Node, keys: &[&str]) -> Outcome {
        let others = node.entries()?.iter().filter(|(key, _)| !keys.contains(&key.as_str()));
        self.wanted
            .left_out
            .extend(others.map(|(key, it)| format!("{}: {key} is left out", it.place)));
        Ok(())
    }
}

fn at<'a>(node: &'a Node, path: &[&str]) -> Option<&'a Node> {
    path.iter().try_fold(node, |node, key| node.get(key))
}

fn is_true(node: Option<&Node>) -> bool {
    let is_yes = |text: &str| ["true", "yes", "on"].contains(&text.to_lowercase().as_str());
    node.is_some_and(|node| node.text().is_ok_and(is_yes))
}
