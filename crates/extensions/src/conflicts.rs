//! Which features a topic can have together. The controller enforces this table, and `docs/features-together.md`
//! prints it.

/// Something that a topic is, or that happens to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Feature {
    /// Its `cleanup.policy` has `compact`.
    Compaction,
    /// `remote.storage.enable`.
    Tier,
    /// `diskless.enable`.
    Diskless,
    /// It is a view.
    View,
    /// A view shows it.
    Source,
    /// It has an open erasure.
    Erasure,
    /// A shrink copies it.
    Shrink,
    /// It is the copy of a mirror, and not switched yet.
    Mirror,
    /// `iceberg.mode` is not `off`.
    Table,
}

/// What happens when a topic gets a second feature.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// It has both.
    Works,
    /// The controller refuses with this text. `{topic}`, `{source}` and `{view}` stand for names.
    Refused(&'static str),
    /// A view has the settings of its source, and refuses other values.
    OfSource,
    /// The topic gets the feature. The next step of the shrink fails, which leaves the topic as it is.
    EndsShrink,
}

impl Feature {
    /// All features, in the order in which the controller names obstacles.
    pub const ALL: [Self; 9] = [
        Self::Compaction,
        Self::Tier,
        Self::Diskless,
        Self::View,
        Self::Source,
        Self::Erasure,
        Self::Shrink,
        Self::Mirror,
        Self::Table,
    ];
}

/// Kafka's text.
pub const TIER_WITH_COMPACTION: &str = "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.";
/// Groups and rights of a view belong to its source.
pub const VIEW_IS_FIXED: &str = "view.source is set when a topic is created, and cannot change.";

/// What happens when a topic that `has` one feature `gets` another. No pattern here covers the features of both
/// sides, so a new feature does not compile until each of its pairs is decided.
#[must_use]
pub fn verdict(has: Feature, gets: Feature) -> Verdict {
    use Feature::{Compaction, Diskless, Erasure, Mirror, Shrink, Source, Table, Tier, View};
    use Verdict::{EndsShrink, OfSource, Refused, Works};
    match gets {
        Compaction => match has {
            Tier => Refused(TIER_WITH_COMPACTION),
            Diskless => Refused(
                "The brokers do not have the keys of this diskless topic, so they cannot compact it. Run `kalda diskless convert --topic {topic}` first.",
            ),
            View => OfSource,
            Compaction | Source | Erasure | Shrink | Mirror | Table => Works,
        },
        Tier => match has {
            Compaction => Refused(TIER_WITH_COMPACTION),
            View => OfSource,
            Shrink => EndsShrink,
            Tier | Diskless | Source | Erasure | Mirror | Table => Works,
        },
        Diskless => match has {
            // Objects have the batches of many topics, and nothing rewrites them.
            Erasure => Refused("A topic cannot become diskless during an erasure."),
            View => OfSource,
            Shrink => EndsShrink,
            Compaction | Tier | Diskless | Source | Mirror | Table => Works,
        },
        View => Refused(VIEW_IS_FIXED),
        Source => match has {
            View => Refused("'{topic}' is a view. Name its source, '{source}'."),
            Shrink => EndsShrink,
            Compaction | Tier | Diskless | Source | Erasure | Mirror | Table => Works,
        },
        Erasure => match has {
            Diskless => Refused(
                "Records cannot be erased from a diskless topic. Run `kalda diskless convert --topic {topic}` first.",
            ),
            View => Refused("A view has no records of its own. Erase them from '{source}'."),
            // The copy would keep the records.
            Shrink => Refused("{topic} is being shrunk. Erase when that has ended."),
            Compaction | Tier | Source | Erasure | Mirror | Table => Works,
        },
        Shrink => match has {
            Tier => Refused("it is tiered (remote.storage.enable)"),
            Diskless => Refused("its records are in an object store (diskless.enable)"),
            View => Refused("it is a view, which has the partitions of its source"),
            Source => Refused("the view {view} shows it; delete the view first"),
            Erasure => Refused("records are being erased in it; wait until that has ended"),
            Mirror => Refused("it belongs to a mirror; switch it first"),
            Table => {
                Refused("its table has its partitions and offsets; set iceberg.mode=off first")
            }
            Compaction | Shrink => Works,
        },
        Mirror => match has {
            View => OfSource,
            Shrink => EndsShrink,
            Compaction | Tier | Diskless | Source | Erasure | Mirror | Table => Works,
        },
        Table => match has {
            Shrink => Refused("{topic} is being shrunk. Set iceberg.mode when that has ended."),
            Compaction | Tier | Diskless | View | Source | Erasure | Mirror | Table => Works,
        },
    }
}
