//! The steps of a run, and their text. A line is `VERB [NAME] [NUMBER] [TROUBLE] [COMPANY]`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// One run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    /// Decides all that the steps leave open, such as the latency of each packet.
    pub seed: u64,
    /// The number of nodes in a cluster: 1 or 3.
    pub(super) nodes: usize,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) verb: Verb,
    /// The topic or view. A verb for the whole cluster has none.
    pub(super) name: String,
    /// Each verb says what it means.
    pub(super) number: u64,
    pub(super) trouble: Option<Trouble>,
    pub(super) company: Option<Company>,
}

/// What goes wrong during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// The faults of nodes, disks, clocks, links and the store, from this seed.
    Faults(u64),
    /// The store lacks an object, until the step is over.
    LostObject,
    /// The tool is killed after so many milliseconds, and started again.
    Killed(u64),
    /// The same, but a shrink or a backup is not started again.
    Abandoned(u64),
    /// Two operators give the command at once.
    Twice,
}

/// What clients do while a tool runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Company {
    Writer,
    Transactions,
    Pipelines,
}

/// A seed switches on some of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    Always,
    Transactions,
    Pipelines,
    Groups,
    ShareGroups,
    LiveReaders,
    Deletion,
    Growth,
    OldSettings,
    Views,
    Compaction,
    Retention,
    Tier,
    Diskless,
    Erasure,
    Shrink,
    Backups,
    PointInTime,
    Mirror,
    Moves,
    Voters,
    Outages,
    OneNode,
    AllDisks,
    Tables,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    /// With so many partitions.
    Create,
    /// So many records, by a producer that stays connected.
    Write,
    /// The same, by a producer that places keys differently.
    Scatter,
    /// The same in a transaction that also writes to all other names.
    Commit,
    Abort,
    /// A new producer has batches in flight when a refusal ends: 0 is a restore, 1 a full disk, 2 a small ISR, and 3 a
    /// leader that does not know of its election.
    Pipeline,
    /// The same in a transaction.
    PipelineCommit,
    /// Reads all topics, in the step's trouble.
    Read,
    /// So many seconds.
    Wait,
    /// A group reads some records and commits: 0 is classic, 1 has the new protocol, 2 commits in a transaction.
    Consume,
    Share,
    /// Starts a group that stays, with the rack of this node.
    Follow,
    Delete,
    /// Deletes a topic, and brings it back. In between, 1 to 3 kill that node, and 4 gives the name to another topic.
    Undelete,
    /// By so many partitions.
    Grow,
    /// Sends the settings of a name again, with the old `AlterConfigs`.
    Tune,
    /// The same for the defaults of all brokers.
    TuneBrokers,
    View,
    /// Switches on or off. 1 uses the old `AlterConfigs`, also in the next three.
    Compact,
    /// Switches `retention.bytes` on or off.
    Limit,
    Tier,
    Diskless,
    Convert,
    /// Deletes some keys, and lets compaction remove their tombstones.
    Purge,
    /// Deletes a partition up to this record.
    Trim,
    EraseKey,
    EraseRecord,
    /// To so many partitions.
    Shrink,
    Backup,
    Schedule,
    Prune,
    /// Deletes a topic, and restores it from the backup that is so many before the newest.
    Restore,
    /// The same under another name.
    RestoreBeside,
    /// Notes the time.
    Mark,
    /// Restores that time under another name.
    RestoreMark,
    Mirror,
    /// Deletes the records in the target.
    SpoilMirror,
    Switch,
    /// Begins another Iceberg table. With 1, it has only the latest row of each key.
    Table,
    /// Gives each partition other replicas.
    Move,
    /// Removes this voter, or adds the one that is missing.
    Voter,
    /// All nodes go down, and one stays down. Modulo 4, the number says how: kills, power cuts, stops at once, or stops
    /// in turn. The quotient is the index of that node.
    Outage,
    /// The same, but that node returns with an empty disk.
    OutageAndEmptyDisk,
    /// Kills this node. It stays down until a step cannot do without it.
    Stop,
    EmptyDisk,
    /// Flips a bit in a file of this node: an index, a snapshot, the journal or the metadata log.
    FlipBit,
    /// Removes a segment, a transaction index or a snapshot of this node.
    RemoveFile,
    /// Copies all disks.
    Snapshot,
    /// This node starts from its snapshot.
    OldDisk,
    /// All nodes run on empty disks for a while.
    Unmount,
    /// All nodes run on their snapshots for a while.
    OldDisks,
    /// All disks are gone, and the operator follows the runbook.
    LoseDisks,
}

/// What a verb is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Object {
    Cluster,
    Topic,
    /// A topic or its alias.
    Writable,
    /// A topic or any view.
    Name,
    View,
}

/// Which troubles a verb can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Actor {
    /// None.
    Fate,
    /// Those of the cluster.
    Client,
    /// All.
    Tool,
    /// All, and company.
    ToolBesideClients,
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) verb: Verb,
    pub(super) word: &'static str,
    pub(super) feature: Feature,
    pub(super) object: Object,
    pub(super) actor: Actor,
    /// The lowest and the highest number.
    pub(super) numbers: (u64, u64),
    pub(super) weight: usize,
}

macro_rules! verbs {
    ($($verb:ident $word:literal $feature:ident $object:ident $actor:ident $low:literal $high:literal $weight:literal;)*) => {
        &[$(Row {
            verb: Verb::$verb,
            word: $word,
            feature: Feature::$feature,
            object: Object::$object,
            actor: Actor::$actor,
            numbers: ($low, $high),
            weight: $weight,
        }),*]
    };
}

pub(super) const VERBS: &[Row] = verbs! {
    Create        "create"         Always       Topic    Tool              1 6  1;
    Write         "write"          Always       Writable Client            1 24 9;
    Read          "read"           Always       Cluster  Client            0 0  1;
    Wait          "wait"           Always       Cluster  Client            1 6  1;
    Commit        "commit"         Transactions Writable Client            1 6  3;
    Abort         "abort"          Transactions Writable Client            1 6  2;
    Pipeline      "pipeline"       Pipelines    Topic    Fate              0 3  2;
    PipelineCommit "pipeline-commit" Pipelines  Topic    Fate              0 3  2;
    Consume       "consume"        Groups       Name     Client            0 2  5;
    Share         "share"          ShareGroups  Name     Client            0 0  3;
    Follow        "follow"         LiveReaders  Name     Fate              0 3  2;
    Delete        "delete"         Deletion     Name     Tool              0 0  2;
    Undelete      "undelete"       Deletion     Topic    Tool              0 4  2;
    Grow          "grow"           Growth       Topic    ToolBesideClients 1 2  2;
    Tune          "tune"           OldSettings  Name     Tool              0 0  2;
    TuneBrokers   "tune-brokers"   OldSettings  Cluster  Tool              0 0  1;
    View          "view"           Views        View     ToolBesideClients 0 0  4;
    Compact       "compact"        Compaction   Topic    ToolBesideClients 0 1  2;
    Purge         "purge"          Compaction   Topic    Fate              0 0  2;
    Limit         "limit"          Retention    Topic    ToolBesideClients 0 1  1;
    Trim          "trim"           Retention    Topic    ToolBesideClients 0 40 2;
    Tier          "tier"           Tier         Topic    ToolBesideClients 0 1  4;
    Diskless      "diskless"       Diskless     Topic    ToolBesideClients 0 1  4;
    Convert       "convert"        Diskless     Topic    ToolBesideClients 0 0  1;
    EraseKey      "erase-key"      Erasure      Topic    ToolBesideClients 0 7  3;
    EraseRecord   "erase-record"   Erasure      Topic    ToolBesideClients 0 40 1;
    Scatter       "scatter"        Shrink       Topic    Client            4 24 2;
    Shrink        "shrink"         Shrink       Topic    ToolBesideClients 1 3  3;
    Backup        "backup"         Backups      Cluster  ToolBesideClients 0 0  5;
    Schedule      "schedule"       Backups      Cluster  ToolBesideClients 0 0  1;
    Prune         "prune"          Backups      Cluster  Tool              0 0  1;
    Restore       "restore"        Backups      Topic    Tool              0 2  2;
    RestoreBeside "restore-beside" Backups      Topic    Tool              0 2  1;
    Mark          "mark"           PointInTime  Cluster  Fate              0 0  2;
    RestoreMark   "restore-mark"   PointInTime  Topic    Tool              0 0  2;
    Mirror        "mirror"         Mirror       Cluster  ToolBesideClients 0 0  4;
    SpoilMirror   "spoil-mirror"   Mirror       Topic    Fate              0 0  1;
    Switch        "switch"         Mirror       Cluster  ToolBesideClients 0 0  1;
    Table         "table"          Tables       Name     ToolBesideClients 0 1  2;
    Move          "move"           Moves        Topic    ToolBesideClients 0 5  3;
    Voter         "voter"          Voters       Cluster  ToolBesideClients 1 3  2;
    Outage        "outage"         Outages      Topic    Fate              0 11 2;
    OutageAndEmptyDisk "outage-and-empty-disk" Outages Topic Fate          0 11 1;
    Stop          "stop"           OneNode      Cluster  Fate              1 3  3;
    EmptyDisk     "empty-disk"     OneNode      Cluster  Fate              1 3  1;
    FlipBit       "flip-bit"       OneNode      Cluster  Fate              1 3  2;
    RemoveFile    "remove-file"    OneNode      Cluster  Fate              1 3  3;
    Snapshot      "snapshot"       OneNode      Cluster  Fate              0 0  1;
    OldDisk       "old-disk"       OneNode      Cluster  Fate              1 3  2;
    Unmount       "unmount"        AllDisks     Cluster  Fate              0 0  1;
    OldDisks      "old-disks"      AllDisks     Cluster  Fate              0 0  1;
    LoseDisks     "lose-disks"     AllDisks     Cluster  Tool              0 0  2;
};

impl Feature {
    /// All that a seed can switch on.
    pub(super) fn all() -> BTreeSet<Self> {
        VERBS.iter().map(|row| row.feature).filter(|it| *it != Self::Always).collect()
    }
}

impl Verb {
    pub(super) fn row(self) -> &'static Row {
        VERBS.iter().find(|row| row.verb == self).expect("each verb has a row")
    }
}

impl Step {
    /// A step without trouble or company.
    pub(super) fn new(verb: Verb, name: &str, number: u64) -> Self {
        Self { verb, name: name.to_owned(), number, trouble: None, company: None }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let row = self.verb.row();
        let name = (row.object != Object::Cluster).then(|| self.name.clone());
        let number = (row.numbers.1 > 0).then(|| self.number.to_string());
        let trouble = self.trouble.map(|trouble| match trouble {
            Trouble::Faults(seed) => format!("faults={seed}"),
            Trouble::LostObject => "lost-object".to_owned(),
            Trouble::Killed(ms) => format!("killed={ms}"),
            Trouble::Abandoned(ms) => format!("abandoned={ms}"),
            Trouble::Twice => "twice".to_owned(),
        });
        let company = self.company.map(|company| match company {
            Company::Writer => "beside-writer".to_owned(),
            Company::Transactions => "beside-transactions".to_owned(),
            Company::Pipelines => "beside-pipelines".to_owned(),
        });
        out.write_str(row.word)?;
        [name, number, trouble, company].iter().flatten().try_for_each(|it| write!(out, " {it}"))
    }
}

impl Step {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let word = words.next()?;
        let row = VERBS.iter().find(|row| row.word == word)?;
        let name = if row.object == Object::Cluster { "" } else { words.next()? };
        let number = if row.numbers.1 == 0 { 0 } else { words.next()?.parse().ok()? };
        let mut step = Self::new(row.verb, name, number);
        for word in words {
            match word.split_once('=').map_or((word, None), |it| (it.0, it.1.parse().ok())) {
                ("faults", Some(seed)) => step.trouble = Some(Trouble::Faults(seed)),
                ("killed", Some(ms)) => step.trouble = Some(Trouble::Killed(ms)),
                ("abandoned", Some(ms)) => step.trouble = Some(Trouble::Abandoned(ms)),
                ("lost-object", None) => step.trouble = Some(Trouble::LostObject),
                ("twice", None) => step.trouble = Some(Trouble::Twice),
                ("beside-writer", None) => step.company = Some(Company::Writer),
                ("beside-transactions", None) => step.company = Some(Company::Transactions),
                ("beside-pipelines", None) => step.company = Some(Company::Pipelines),
                _ => return None,
            }
        }
        Some(step)
    }
}

impl fmt::Display for Script {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "seed {}\nnodes {}", self.seed, self.nodes)?;
        self.steps.iter().try_for_each(|step| writeln!(out, "{step}"))
    }
}

impl FromStr for Script {
    type Err = String;

    /// Lines that begin with `#` are comments.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut lines =
            text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
        let mut header = |word: &str| {
            let number = lines.next().and_then(|line| line.strip_prefix(word)?.trim().parse().ok());
            number.ok_or_else(|| format!("the line \"{word} NUMBER\" is missing"))
        };
        let (seed, nodes): (u64, u64) = (header("seed")?, header("nodes")?);
        let steps =
            lines.map(|line| Step::parse(line).ok_or_else(|| format!("not a step: {line}")));
        Ok(Self { seed, nodes: nodes as usize, steps: steps.collect::<Result<_, _>>()? })
    }
}
