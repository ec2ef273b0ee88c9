//! `kalda topic list`

use std::collections::BTreeSet;

use kalda_inspect::usage::{Survey, Usage};
use kalda_operations::kinds::is_internal;
use kalda_operations::units::duration_ms;

use super::usage::{PATIENCE, moment};
use crate::commands::args::{flag, json, number, option};
use crate::commands::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::complain;
use crate::report::counted;
use crate::table::{cells, print_table};

/// An error names so many topics.
const NAMED_MAX: usize = 10;

pub(super) fn command() -> Command {
    Command::of_cluster("list", "Lists the topics with their partitions, replicas, size and last write.", run)
        .notes("SIZE is the bytes on the leaders' disks. --unused fails if a broker cannot vouch for the whole time.")
        .example("topic list --unused 7d")
        .args([
            flag("internal", "Also list internal topics."),
            flag("deleted", "List the deleted topics that can be brought back instead.").conflicts_with_all(["internal", "unused"]),
            option("unused", "DURATION", "Only topics without a reader or a writer for so long, such as 7d."),
            flag("by-prefix", "Sum up the size and the traffic by the names' first word, which ends at a dot, a hyphen or an underscore.").conflicts_with_all(["deleted", "unused"]),
            number("words", "COUNT", "With --by-prefix: so many words instead of one.").requires("by-prefix"),
            json(),
        ])
}

fn run(request: &Request) -> Outcome {
    if request.parsed.has("deleted") {
        return super::deleted::list(request);
    }
    let parse = |text| {
        duration_ms(text).ok_or_else(|| Failure::usage("--unused takes a duration such as 7d."))
    };
    let unused_ms = request.parsed.value("unused")?.map(parse).transpose()?;
    let (mut topics, survey) = request.connected(async |client| {
        let admin = client.admin();
        Ok((admin.describe_all_topics().await?, Survey::take(&admin, None, PATIENCE).await?))
    })?;
    topics.retain(|topic| !is_internal(&topic.name) || request.parsed.has("internal"));
    if request.parsed.has("by-prefix") {
        return super::prefixes::print(request, &topics, &survey);
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let (mut rows, mut doubtful, mut unknown) = (Vec::new(), Vec::new(), BTreeSet::new());
    for topic in &topics {
        let usage = survey.of(topic);
        unknown.extend(usage.unknown.clone());
        if usage.unused_ms >= unused_ms {
            let replicas = topic.partitions.first().map_or(0, |first| first.replicas.len());
            let last_write = usage.last_write.map(moment);
            rows.push(cells![topic.name, topic.partitions.len(), replicas, usage.size, last_write]);
        } else if usage.idle_ms.is_none() || usage.idle_ms >= unused_ms {
            doubtful.push((&*topic.name, usage));
        }
    }
    let header = ["TOPIC", "PARTITIONS", "REPLICAS", "SIZE", "LAST-WRITE"];
    print_table(Format::of(&request.parsed)?, &header, &rows)?;
    for why in unknown {
        complain!("{why}");
    }
    if doubtful.is_empty() { Ok(()) } else { Err(Failure::Message(doubt(&doubtful))) }
}

/// Why topics without a known use are not in the list of unused ones.
fn doubt(topics: &[(&str, Usage)]) -> String {
    let mut names = Vec::from_iter(topics.iter().take(NAMED_MAX).map(|(name, _)| *name));
    names.extend((topics.len() > NAMED_MAX).then_some("..."));
    let since = topics.iter().filter_map(|(_, usage)| usage.known_since).max();
    let why = since.map_or(String::new(), |ms| {
        format!(" The brokers know their clients only since {}, when a broker started or got a replica.", moment(ms))
    });
    format!(
        "{} may be unused too: {}.{why}",
        counted(topics.len() as u64, "topic"),
        names.join(", ")
    )
}
