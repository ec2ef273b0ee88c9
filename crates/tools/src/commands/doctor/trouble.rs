//! What keeps happening to groups and producers, and the disks that will be full.

use kalda_client::Admin;
use kalda_extensions::calls::forecast::Forecast;
use kalda_extensions::events::trouble::{Rule, Trouble};
use kalda_extensions::events::{Subject, some_of};
use kalda_inspect::calls::{questions, replies};
use kalda_inspect::events::{History, Query};
use kalda_inspect::health::ClusterState;

use super::{Finding, Target};
use crate::words::quoted;

/// Other checks name the brokers that do not respond.
pub(super) async fn find(admin: &Admin) -> Vec<Trouble> {
    History::take(admin, &Query::Trouble).await.unwrap_or_default().trouble()
}

pub(super) fn findings(all: &[Trouble], rule: Rule, target: &Target) -> Vec<Finding> {
    let finding = |Trouble { subject, text, remedy, .. }: &Trouble| {
        let words = match subject {
            Subject::Group(id) => format!("group describe {} --events", quoted(id)),
            Subject::Topic(name, _) => format!("topic describe {name} --events"),
            Subject::Transaction(id) => format!("events --match={}", quoted(id)),
            Subject::Cluster => "events".to_owned(),
        };
        Finding::new(format!("The {text}."), format!("{remedy} More: {}", target.command(&words)))
    };
    all.iter().filter(|trouble| trouble.rule == rule).map(finding).collect()
}

/// A finding for each disk that will be full within a week. Notes say what the others will do, or that this is unknown.
pub(super) async fn forecasts(
    admin: &Admin,
    state: &ClusterState,
    target: &Target,
) -> (Vec<Finding>, Vec<String>) {
    let (mut findings, mut notes, mut young) = (Vec::new(), Vec::new(), Vec::new());
    for (broker, forecasts) in replies(admin, &state.brokers, &questions::forecast()).await {
        young.extend(forecasts.iter().any(|it| !it.is_known()).then_some(broker));
        for forecast in forecasts.iter().filter(|it| it.is_known()) {
            let sentence = format!("The disk of {} on broker {broker} {forecast}.", forecast.path);
            if forecast.is_warning() {
                findings.push(filling(&sentence, forecast, target));
            } else if forecast.full_in_ms.is_some() {
                notes.push(sentence);
            }
        }
    }
    if !young.is_empty() {
        notes.push(format!("The disk of broker {} {}.", some_of(young), Forecast::default()));
    }
    (findings, notes)
}

fn filling(sentence: &str, forecast: &Forecast, target: &Target) -> Finding {
    let of_topics: u64 = forecast.topics.iter().map(|(_, bytes)| bytes).sum();
    if forecast.other_bytes > of_topics {
        let problem = format!(
            "{sentence} Files outside of its topics will add {} MiB.",
            forecast.other_bytes >> 20
        );
        return Finding::new(
            problem,
            "Look for other programs or log directories that write to this disk",
        );
    }
    let named =
        forecast.topics.iter().map(|(topic, bytes)| format!("{topic} ({} MiB)", bytes >> 20));
    let most = if forecast.topics.is_empty() {
        String::new()
    } else {
        format!(" The most will come from {}.", some_of(named))
    };
    let list = target.command("topic list --by-prefix");
    Finding::new(
        format!("{sentence}{most}"),
        format!(
            "Shorten the retention of these topics, or add disk space. Sizes and traffic: {list}"
        ),
    )
}
