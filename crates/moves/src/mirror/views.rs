//! The views of mirrored topics. The operator creates them in the target, and the mirror copies the
//! offsets of their groups. A view has the offsets of its source.

use std::collections::BTreeMap;

use kalda_client::{Admin, TopicPartition};
use kalda_model::CollectTree as _;

use super::plan::STATE;
use super::requests;
use super::topics::TargetTopics;
use crate::leaders::Offsets;
use crate::manifest::VIEW_SOURCE;
use crate::{Notes, Result, topic_settings};

/// The topic that each view shows, by the name of the view.
pub(super) struct Views(BTreeMap<String, String>);

impl Views {
    /// The views that show the same mirrored topic in both clusters.
    pub(super) async fn in_both(source: &Admin, here: &TargetTopics) -> Result<Self> {
        let names = here.topics.keys().filter(|name| here.own(name, VIEW_SOURCE).is_some());
        let Self(mut views) = Self::among(source, here, &Vec::from_iter(names.cloned())).await?;
        views.retain(|view, shown| here.own(view, VIEW_SOURCE) == Some(shown));
        Ok(Self(views))
    }

    /// Names the views of the source that the target lacks.
    pub(super) async fn note_missing(
        source: &Admin,
        here: &TargetTopics,
        notes: Notes<'_>,
    ) -> Result<()> {
        let mut names = Vec::from_iter(requests::topics(source).await?.into_keys());
        names.retain(|name| here.own(name, STATE).is_none());
        for (view, shown) in Self::among(source, here, &names).await?.0 {
            if here.own(&view, VIEW_SOURCE) != Some(&shown) {
                notes(format!(
                    "The offsets of groups in {view} are not copied, because this cluster has no such view of {shown}. Create it before the switch of {shown}."
                ));
            }
        }
        Ok(())
    }

    /// The topic that has the records of this one.
    pub(super) fn shown_by<'a>(&'a self, name: &'a str) -> &'a str {
        self.0.get(name).map_or(name, String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// These ends, and the same for the views of their topics.
    pub(super) fn beside(&self, ends: &Offsets) -> Offsets {
        let mut all = ends.clone();
        for (view, shown) in &self.0 {
            let [first, last] = [0, i32::MAX].map(|at| TopicPartition::new(shown.as_str(), at));
            let of_view = |at: &TopicPartition| TopicPartition::new(view.as_str(), at.partition);
            all.extend(ends.range(first..=last).map(|(at, end)| (of_view(at), *end)));
        }
        all
    }

    /// Leaves out topics whose settings the source hides.
    async fn among(source: &Admin, here: &TargetTopics, names: &[String]) -> Result<Self> {
        let all = topic_settings::read_each(source, names).await?.into_iter();
        let views = all.filter_map(|(name, it)| Some((name, it.ok()?.own.remove(VIEW_SOURCE)?)));
        Ok(Self(views.filter(|(_, shown)| here.own(shown, STATE).is_some()).collect_tree()))
    }
}
