//! What an operation would do, and what it has done. Both are values that each front end renders.

use kalda_client::admin::{Operation as Right, ResourceKind};
use kalda_client::{Admin, ErrorCode};
use kalda_extensions::state::change::Command;
use ring::digest::{SHA256, digest};
use serde::Serialize;
use serde_json::Value;

use crate::{Error, Named, Operation, Result};

/// An operation that the cluster would accept now.
#[derive(Debug, Serialize)]
pub struct Plan {
    /// A digest of what the plan depends on.
    pub id: String,
    /// The operation, with ids and offsets in place of names and relative positions.
    pub operation: Operation,
    /// Whose consent it needs.
    pub verdict: Verdict,
    /// What a user should know before it is applied.
    #[serde(flatten)]
    pub preview: Preview,
}

/// Whose consent a plan needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Verdict {
    /// Nothing is lost.
    Safe,
    /// The loss is what the user has asked for. A person is asked once more, and a script goes on.
    Destructive,
    /// The loss is a side effect. A script must accept it expressly, too.
    NeedsConsent,
    /// The user lacks a right.
    Forbidden,
}

/// What a user should know before a plan is applied.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    /// The changes, in their order.
    pub effects: Vec<Effect>,
    /// The topics that it changes, each with its id.
    pub targets: Vec<Named>,
    /// What would be lost, in sentences.
    pub losses: Vec<String>,
    /// What could not be seen, or will be missing from the result, in clauses.
    pub unseen: Vec<String>,
    /// The rights that the user lacks, in sentences.
    pub missing_rights: Vec<String>,
    /// Anything else that the user may not expect, in sentences.
    pub notes: Vec<String>,
    /// The commands that reverse it, as far as they are known before.
    pub undo: Vec<Command>,
    #[serde(skip)]
    has_side_effect: bool,
    /// What must stay as it is, beside the targets and the number of losses.
    #[serde(skip)]
    premises: Vec<String>,
    #[serde(skip)]
    pub(crate) lack_of_right: Option<kalda_client::Error>,
}

/// One change.
#[derive(Clone, Debug, Serialize)]
pub struct Effect {
    /// Such as `["Created", "create"]`.
    pub verbs: [&'static str; 2],
    /// Such as `topic orders`.
    pub what: String,
    /// The same for programs.
    pub data: Value,
}

/// What an operation has done.
#[derive(Debug, Default, Serialize)]
pub struct Done {
    /// The changes that were made.
    pub effects: Vec<Effect>,
    /// What the user should know, in sentences.
    pub notes: Vec<String>,
    /// What is missing from the result, in clauses.
    pub lacks: Vec<String>,
    /// Why the other changes were not made.
    #[serde(skip)]
    pub failure: Option<Error>,
    /// So many of the effects stay if the next one fails.
    #[serde(skip)]
    pub(crate) completed: usize,
}

impl Preview {
    pub(crate) fn effect(
        &mut self,
        verbs: [&'static str; 2],
        what: impl Into<String>,
        data: Value,
    ) {
        self.effects.push(Effect { verbs, what: what.into(), data });
    }

    /// A loss that the user has not asked for.
    pub(crate) fn side_effect(&mut self, loss: String) {
        self.has_side_effect = true;
        self.losses.push(loss);
    }

    /// The plan no longer holds when this has another value.
    pub(crate) fn depend_on(&mut self, premise: impl std::fmt::Debug) {
        self.premises.push(format!("{premise:?}"));
    }

    pub(crate) async fn need(
        &mut self,
        admin: &Admin,
        right: Right,
        (kind, name): (ResourceKind, &str),
    ) -> Result<()> {
        let allowed = admin.allowed_operations(kind, name).await?;
        if allowed.contains(&right) {
            return Ok(());
        }
        let resource = format!("{} {name}", kind.name().to_lowercase());
        let message = format!("This needs the right {right:?} on the {}.", resource.trim_end());
        let code = match kind {
            ResourceKind::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceKind::Group => ErrorCode::GroupAuthorizationFailed,
            _ => ErrorCode::ClusterAuthorizationFailed,
        };
        // Brokers before Kafka 2.3 name no right at all. They still check the request itself.
        if !allowed.is_empty() {
            self.lack_of_right
                .get_or_insert(kalda_client::Error::Api { code, message: message.clone() });
        }
        self.missing_rights.push(message);
        Ok(())
    }

    pub(crate) async fn need_cluster(&mut self, admin: &Admin, right: Right) -> Result<()> {
        self.need(admin, right, (ResourceKind::Cluster, "")).await
    }

    pub(crate) fn verdict(&self) -> Verdict {
        if self.lack_of_right.is_some() {
            Verdict::Forbidden
        } else if self.has_side_effect {
            Verdict::NeedsConsent
        } else if self.losses.is_empty() {
            Verdict::Safe
        } else {
            Verdict::Destructive
        }
    }

    pub(crate) fn digest(&self) -> String {
        let basis = (
            &self.targets,
            &self.premises,
            self.losses.len(),
            self.unseen.len(),
            self.has_side_effect,
        );
        hex::encode(&digest(&SHA256, format!("{basis:?}").as_bytes()).as_ref()[..8])
    }
}

/// `1 record`, `2 records`.
pub(crate) fn counted(count: impl Into<i64>, noun: &str) -> String {
    let count = count.into();
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
