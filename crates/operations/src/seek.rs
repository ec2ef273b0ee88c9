//! Moves the offsets of a group, and makes sure that its members follow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::{Operation as Right, ResourceKind};
use kalda_client::{Admin, CommittedOffset, ErrorCode, TopicPartition};
use kalda_extensions::state::change::command;
use kalda_inspect::calls::{ask, questions};
use kalda_inspect::groups::Kind;
use kalda_inspect::health::some_of;
use kalda_inspect::polling::Polling;
use kalda_model::{CollectTree as _, Tree as _, WallMs};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::refuse;
use crate::groups::{is_idle, require_idle, unknown_group};
use crate::operation::Steps;
use crate::positions::{Positions, Scope, Target, positions};
use crate::{Actor, Done, Error, Named, Preview, Result};

/// A rebalance that lasts longer waits for a member that hangs.
const REBALANCE_WAIT: Duration = Duration::from_secs(10);
/// How long the members have to rejoin and to fetch their offsets. The coordinator guards the offsets for longer.
const REJOIN_WAIT: Duration = Duration::from_secs(30);

/// Moves the offsets of a group.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Seek {
    /// The group.
    pub group: String,
    /// Without any, all partitions of the group's topics.
    #[serde(default)]
    pub scopes: Vec<Scope>,
    /// Where it continues.
    pub to: Target,
    /// Whether a consumer group is created if there is none.
    #[serde(default)]
    pub creates: bool,
    /// The offsets that a plan has chosen. A later plan keeps them, even if the partitions have grown.
    #[serde(default)]
    pub moves: Vec<Move>,
    #[serde(skip)]
    is_of_shares: bool,
    /// The partitions that members read.
    #[serde(skip)]
    assigned: BTreeSet<TopicPartition>,
}

/// The move in one partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Move {
    /// The topic.
    pub topic: Named,
    /// The index of the partition.
    pub partition: i32,
    /// The committed offset.
    pub current: Option<i64>,
    /// The offset afterwards.
    pub new: i64,
    /// The end of the partition.
    pub end: i64,
}

/// The partitions of a group, each with its offset if it has one.
type Committed = BTreeMap<TopicPartition, Option<i64>>;

impl Move {
    /// Its partition.
    #[must_use]
    pub fn at(&self) -> TopicPartition {
        TopicPartition::new(self.topic.name.as_str(), self.partition)
    }
}

impl Seek {
    /// A move of these partitions, or of all.
    #[must_use]
    pub fn new(group: &str, scopes: Vec<Scope>, to: Target) -> Self {
        let (moves, assigned) = Default::default();
        Self {
            group: group.to_owned(),
            scopes,
            to,
            creates: false,
            moves,
            is_of_shares: false,
            assigned,
        }
    }

    /// Also notes the kind of the group, and what its members read.
    async fn committed(&mut self, admin: &Admin) -> Result<Committed> {
        let group = self.group.as_str();
        let (kind, is_running) = match admin.find_group(group).await? {
            Some(found) if Kind::of(&found) == Kind::Consumer => (Kind::Consumer, !is_idle(&found)),
            // Their members have state that a new position would not fit.
            Some(found) => require_idle(&found).map(|()| (Kind::of(&found), false))?,
            None if self.creates && !(self.scopes.is_empty() && self.moves.is_empty()) => {
                (Kind::Consumer, false)
            }
            None => return Err(unknown_group(admin, group).await),
        };
        self.is_of_shares = kind == Kind::Share;
        if self.is_of_shares {
            let all = admin.list_share_group_offsets(group).await?.into_iter();
            return Ok(all.map(|own| (own.partition, own.start_offset)).collect_tree());
        }
        let all = admin.list_group_offsets(group).await?.into_iter();
        let mut committed: Committed = all.map(|(at, own)| (at, Some(own.offset))).collect_tree();
        if kind == Kind::Streams && self.scopes.is_empty() {
            let described = admin.describe_streams_group(group).await?;
            let inputs = described.input_topics();
            committed.retain(|at, _| inputs.contains(&*at.topic));
        }
        if is_running {
            let members = admin.describe_group(group).await?.members.into_iter();
            self.assigned = members
                .flat_map(|member| [member.assignment, member.target_assignment])
                .flatten()
                .collect_tree();
            self.assigned.iter().for_each(|at| _ = committed.entry(at.clone()).or_default());
        }
        Ok(committed)
    }

    async fn choose(&mut self, admin: &Admin, committed: &Committed) -> Result<()> {
        let mut scopes = self.scopes.clone();
        if scopes.is_empty() {
            // A group can have offsets in topics that are gone.
            let names =
                Vec::from_iter(BTreeSet::of(committed.keys().map(|at| at.topic.to_string())));
            let existing = admin
                .list_named_or_all_topics(&names)
                .await?
                .into_iter()
                .filter(|topic| names.contains(&topic.name));
            scopes.extend(existing.map(|topic| Scope {
                topic: Named::with(&topic.name, topic.id),
                partitions: None,
            }));
        }
        let mut topics = BTreeMap::new();
        for scope in &mut scopes {
            topics.extend(
                scope.leaders(admin).await?.into_keys().map(|at| (at, scope.topic.clone())),
            );
        }
        for (at, place) in
            positions(admin, &Vec::from_iter(topics.keys().cloned()), self.to).await?
        {
            let current = committed.get(&at).copied().flatten();
            match place.of(self.to, current) {
                Some(new) => self.moves.push(Move {
                    topic: topics[&at].clone(),
                    partition: at.partition,
                    current,
                    new,
                    end: place.end,
                }),
                None if self.scopes.iter().all(|scope| scope.partitions.is_none()) => {}
                None => {
                    return Err(Error::Invalid(format!(
                        "The group has no offset in {at} to shift."
                    )));
                }
            }
        }
        match (self.to, self.moves.iter().map(|one| one.end).max()) {
            (Target::Offset(offset), Some(end)) if offset > end => {
                let time = as_time(offset)
                    .map(|ms| format!(" For that time, use --to {}", WallMs(ms).as_rfc3339()));
                refuse(format!(
                    "No partition has the offset {offset}: the highest end is {end}. To skip all records, use --to end.{}",
                    time.unwrap_or_default()
                ))
            }
            _ => Ok(()),
        }
    }

    /// Brings the moves of an earlier plan up to date.
    async fn refresh(&mut self, admin: &Admin, committed: &Committed) -> Result<()> {
        for topic in BTreeSet::of(self.moves.iter().map(|one| one.topic.clone())) {
            let mut present = topic.clone();
            present.follow_offsets(admin).await?;
            self.moves
                .iter_mut()
                .filter(|one| one.topic == topic)
                .for_each(|one| one.topic.clone_from(&present));
        }
        let places =
            positions(admin, &Vec::from_iter(self.moves.iter().map(Move::at)), Target::Latest)
                .await?;
        for one in &mut self.moves {
            let Positions { start, end, .. } = places[&one.at()];
            (one.current, one.new, one.end) =
                (committed.get(&one.at()).copied().flatten(), one.new.max(start).min(end), end);
        }
        Ok(())
    }

    /// The members rejoin, and lose their positions in all partitions. Without a commit, they would continue where
    /// `auto.offset.reset` says, and skip or repeat records. Only in an empty partition is their position known.
    async fn cover_uncommitted(&mut self, admin: &Admin, committed: &Committed) -> Result<()> {
        let moved = BTreeSet::of(self.moves.iter().map(Move::at));
        let open = Vec::from_iter(
            self.assigned
                .iter()
                .filter(|at| committed[at].is_none() && !moved.contains(at))
                .cloned(),
        );
        let mut unknown = Vec::new();
        for (at, Positions { start, end, .. }) in positions(admin, &open, Target::Latest).await? {
            if start < end {
                unknown.push(at);
            } else {
                let mut topic = Named::now(&*at.topic);
                topic.follow(admin).await?;
                self.moves.push(Move {
                    topic,
                    partition: at.partition,
                    current: None,
                    new: end,
                    end,
                });
            }
        }
        if unknown.is_empty() {
            return Ok(());
        }
        refuse(format!(
            "The members read {} without a commit, and would lose their position there when they rejoin. Move all of those partitions first, or stop the members. Nothing has changed.",
            some_of(&unknown)
        ))
    }

    async fn commit(&self, admin: &Admin) -> Result<()> {
        let offsets =
            self.moves.iter().map(|one| (one.at(), CommittedOffset::at(one.new))).collect_tree();
        let (group, wait) = (&self.group, Polling::start());
        loop {
            let Err(error) = admin.seek_group(group, &offsets).await else { return Ok(()) };
            let why = match error.code() {
                Some(ErrorCode::RebalanceInProgress) if wait.waited() < REBALANCE_WAIT => {
                    wait.pause().await;
                    continue;
                }
                Some(ErrorCode::RebalanceInProgress) => {
                    "is rebalancing, so some members would keep their positions. Try again when it is stable"
                }
                Some(ErrorCode::UnknownMemberId) => {
                    "has members, which its broker cannot move. Stop them first"
                }
                _ => return Err(error.into()),
            };
            return refuse(format!("The group {group} {why}. Nothing has changed."));
        }
    }

    /// Waits until the members have fetched the new offsets. Returns a note if they have not yet.
    async fn await_members(&self, admin: &Admin) -> Result<Option<String>> {
        let (group, wait) = (&self.group, Polling::start());
        let coordinator = admin.describe_group(group).await?.coordinator.id;
        loop {
            let mut pending =
                ask(admin, coordinator, &questions::seek(group)).await?.unwrap_or_default();
            pending.retain(|own| {
                self.assigned.contains(&TopicPartition::new(own.topic.as_str(), own.partition))
            });
            let is_late = wait.waited() >= REJOIN_WAIT;
            if let Some(own) =
                pending.iter().find(|own| own.is_overwritten || is_late && own.ignored_by.is_some())
            {
                return refuse(format!(
                    "The seek has not held: the client {} has rejoined and commits in {}-{} without having read the new offset. It may keep its position elsewhere. Stop it, and move the group again.",
                    own.ignored_by.as_deref().unwrap_or_default(),
                    own.topic,
                    own.partition
                ));
            }
            if pending.is_empty() {
                return Ok(None);
            }
            if is_late {
                let names = Vec::from_iter(
                    pending.iter().map(|own| format!("{}-{}", own.topic, own.partition)),
                );
                return Ok(Some(format!(
                    "No member has read the new offsets of {} yet.",
                    some_of(&names)
                )));
            }
            wait.pause().await;
        }
    }
}

impl Steps for Seek {
    async fn plan(&mut self, actor: &Actor, preview: &mut Preview) -> Result<()> {
        let admin = actor.admin();
        let committed = self.committed(&admin).await?;
        preview.need(&admin, Right::Read, (ResourceKind::Group, &self.group)).await?;
        if self.moves.is_empty() {
            self.choose(&admin, &committed).await?;
        } else {
            self.refresh(&admin, &committed).await?;
        }
        self.cover_uncommitted(&admin, &committed).await?;
        if self.moves.is_empty() {
            let advice =
                if self.scopes.is_empty() { ". Name a topic with -t" } else { " to shift" };
            return Err(Error::Invalid(format!("The group has no offsets{advice}.")));
        }
        self.moves.sort_by_key(Move::at);
        for Move { topic, partition, current, new, .. } in &self.moves {
            // A move to a fixed place does not depend on where the group is.
            preview.depend_on((
                partition,
                new,
                current.filter(|_| matches!(self.to, Target::Shift(_))),
            ));
            if let Some(current) = current {
                let options =
                    [format!("--topic={}:{partition}", topic.name), format!("--to={current}")];
                preview.undo.push(command(
                    "group seek",
                    &[&self.group],
                    options.into_iter().chain(topic.id_option()),
                ));
            }
        }
        preview.targets.extend(BTreeSet::of(self.moves.iter().map(|one| one.topic.clone())));
        preview.effect(
            ["Moved", "move"],
            format!("the group {}", self.group),
            json!({ "group": self.group }),
        );
        preview.losses.push(
            "The group skips or repeats the records between its present and its new offsets."
                .to_owned(),
        );
        if !self.assigned.is_empty() {
            preview.notes.push(
                "The members rejoin the group, and continue at its committed offsets.".to_owned(),
            );
        }
        Ok(())
    }

    async fn apply(&self, actor: &Actor, done: &mut Done) -> Result<()> {
        let admin = actor.admin();
        if self.is_of_shares {
            let offsets = self.moves.iter().map(|one| (one.at(), one.new)).collect_tree();
            return Ok(admin.alter_share_group_offsets(&self.group, &offsets).await?);
        }
        self.commit(&admin).await?;
        if !self.assigned.is_empty() {
            match self.await_members(&admin).await {
                Err(Error::Cluster(error)) => done.lacks.push(format!(
                    "the offsets are stored, but whether the members follow is unknown ({error})"
                )),
                note => done.notes.extend(note?),
            }
        }
        Ok(())
    }
}

/// `rpk group seek` takes a number as seconds, milliseconds or nanoseconds since 1970, by its digits.
fn as_time(number: i64) -> Option<i64> {
    match number.to_string().len() {
        10 => Some(number * 1000),
        13 => Some(number),
        19 => Some(number / 1_000_000),
        _ => None,
    }
}
