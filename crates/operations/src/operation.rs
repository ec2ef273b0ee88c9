//! The list of all operations, and the two steps that each of them takes.

use std::pin::Pin;

use kalda_client::{Admin, Client};
use serde::{Deserialize, Serialize};

use crate::{
    Done, Error, Plan, Preview, Result, access, groups, partitions, queues, records, seek,
};
use crate::{settings, tables, topics, undelete};

/// The user who changes a cluster.
#[derive(Clone, Debug)]
pub struct Actor {
    /// It has the user's login.
    pub client: Client,
    /// The name in that login, if it is known.
    pub user: Option<String>,
}

/// One kind of operation.
pub(crate) trait Steps {
    /// Fills the `preview`, or refuses. It replaces names and relative positions in `self` with ids and offsets, so
    /// that a later plan of `self` means the same.
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()>;

    /// Makes the change that [`Self::plan`] has just checked. `done` begins with the effects of the preview.
    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()>;
}

type Step<'a> = Pin<Box<dyn Future<Output = Result<()>> + 'a>>;

macro_rules! operations {
    ($($name:ident($type:ty),)*) => {
        /// What a user wants. The console sends it as JSON.
        #[derive(Clone, Serialize, Deserialize)]
        #[serde(tag = "kind", rename_all = "camelCase")]
        pub enum Operation {
            $(#[doc = concat!("See [`", stringify!($type), "`].")] $name($type),)*
        }

        impl Operation {
            /// The names of all kinds.
            pub const KINDS: &[&str] = &[$(stringify!($name),)*];

            /// The name of its kind.
            #[must_use]
            pub fn kind(&self) -> &'static str {
                match self { $(Self::$name(_) => stringify!($name),)* }
            }

            fn plan<'a>(&'a mut self, actor: &'a Actor, preview: &'a mut Preview) -> Step<'a> {
                match self { $(Self::$name(own) => Box::pin(own.plan(actor, preview)),)* }
            }

            fn apply<'a>(&'a self, actor: &'a Actor, done: &'a mut Done) -> Step<'a> {
                match self { $(Self::$name(own) => Box::pin(own.apply(actor, done)),)* }
            }
        }

        $(impl From<$type> for Operation {
            fn from(own: $type) -> Self {
                Self::$name(own)
            }
        })*
    };
}

operations! {
    CreateTopics(topics::Create),
    DeleteTopics(topics::Delete),
    Undelete(undelete::Undelete),
    Purge(undelete::Purge),
    Alter(settings::Alter),
    Empty(records::Empty),
    Trim(records::Trim),
    RebuildTable(tables::Rebuild),
    Elect(partitions::Elect),
    Reassign(partitions::Reassign),
    Abort(partitions::Abort),
    Seek(seek::Seek),
    DeleteGroups(groups::Delete),
    CreateQueue(queues::Create),
    ChangeQueue(queues::Change),
    PauseQueue(queues::Pause),
    DeleteQueue(queues::Delete),
    CancelJobs(queues::Cancel),
    SettleFailed(queues::Settle),
    AddAcls(access::AddAcls),
    DeleteAcls(access::DeleteAcls),
    AddUser(access::AddUser),
    SetPassword(access::SetPassword),
    DeleteUser(access::DeleteUser),
    SetQuotas(access::SetQuotas),
}

/// An operation can have a password.
impl std::fmt::Debug for Operation {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        to.write_str(self.kind())
    }
}

impl Actor {
    /// For operations that do not depend on the name of the user.
    #[must_use]
    pub fn of(client: &Client) -> Self {
        Self { client: client.clone(), user: None }
    }

    pub(crate) fn admin(&self) -> Admin {
        self.client.admin()
    }

    /// Changes nothing.
    ///
    /// # Errors
    /// The operation would be refused, or the cluster does not respond.
    pub async fn plan(&self, mut operation: Operation) -> Result<Plan> {
        let mut preview = Preview::default();
        operation.plan(self, &mut preview).await?;
        Ok(Plan { id: preview.digest(), verdict: preview.verdict(), preview, operation })
    }

    /// Applies a plan that a person has looked at, by its [`Plan::operation`] and its [`Plan::id`].
    ///
    /// # Errors
    /// Nothing was changed, for example because the plan no longer holds.
    pub async fn apply(&self, operation: Operation, id: &str) -> Result<Done> {
        let plan = self.plan(operation).await?;
        if plan.id != id {
            return Err(Error::Stale);
        }
        self.apply_at_once(plan).await
    }

    /// Applies a plan that was made just now.
    ///
    /// # Errors
    /// The user lacks a right. Any later error is in [`Done::failure`].
    pub async fn apply_at_once(&self, plan: Plan) -> Result<Done> {
        let Plan { operation, preview, .. } = plan;
        if let Some(refusal) = preview.lack_of_right {
            return Err(refusal.into());
        }
        let mut done = Done { effects: preview.effects, lacks: preview.unseen, ..Done::default() };
        if let Err(error) = operation.apply(self, &mut done).await {
            done.effects.truncate(done.completed);
            done.failure = Some(error);
        }
        Ok(done)
    }

    /// Plans and applies one step of larger work, to which the user has agreed as a whole.
    ///
    /// # Errors
    /// The step is refused, or fails.
    pub async fn run(&self, operation: impl Into<Operation>) -> Result<()> {
        let plan = self.plan(operation.into()).await?;
        self.apply_at_once(plan).await?.failure.map_or(Ok(()), Err)
    }
}
