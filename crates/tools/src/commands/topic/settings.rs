//! The settings that a copy of a topic gets.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_extensions::settings::Purpose;
use kalda_operations::copies::Inheritance;

use crate::failure::Outcome;
use crate::output::complain;

/// The setting that makes a topic a view.
pub(crate) const VIEW_SOURCE: &str = "view.source";

type Settings = BTreeMap<String, String>;

/// The settings of a topic that differ from the defaults. `None` if it does not exist, or if the user may not know.
pub(super) async fn own(admin: &Admin, topic: &str) -> Outcome<Option<Settings>> {
    let mut all = admin.topic_overrides(&[topic.to_owned()]).await?;
    Ok(all.remove(topic).map(Settings::from_iter))
}

/// The source of a topic, if that is a view.
pub(super) async fn source_of(admin: &Admin, topic: &str) -> Outcome<Option<String>> {
    Ok(own(admin, topic).await?.and_then(|mut settings| settings.remove(VIEW_SOURCE)))
}

/// The settings for an ordinary topic with the records of `topic`, which has `settings`.
pub(super) async fn of_copy(
    admin: &Admin,
    topic: &str,
    mut settings: Settings,
) -> Outcome<Settings> {
    if let Some(source) = settings.remove(VIEW_SOURCE) {
        settings = match own(admin, &source).await? {
            Some(settings) => settings,
            None => shown_by_view(admin, topic, &source).await?,
        };
    }
    let Inheritance { first, last } = Inheritance::of(&settings, Purpose::Copy);
    Ok(first.into_iter().chain(last).collect())
}

/// A client of a view needs no rights to the source, and the view shows the values of the source.
async fn shown_by_view(admin: &Admin, view: &str, source: &str) -> Outcome<Settings> {
    let shown = own(admin, view).await?.filter(|shown| shown.contains_key(VIEW_SOURCE));
    if shown.is_none() {
        complain!(
            "{view} was a view of {source}, whose settings cannot be read here: a new topic gets the defaults, also for its retention"
        );
    }
    Ok(shown.unwrap_or_default())
}
