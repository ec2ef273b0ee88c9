//! `kalda feature`: the levels of the cluster's features.

use kalda_client::admin::FeatureUpdate;

use super::args::{dry_run, flag, json, operands, option, yes};
use super::{Command, Request};
use crate::connect::admin_client;
use crate::failure::Outcome;
use crate::kafka::features::{self, Change};
use crate::options::Format;
use crate::table::render;

pub(super) fn command() -> Command {
    let changing = |name, about, run| {
        Command::of_cluster(name, about, run)
            .args([
                operands("feature").value_name("FEATURE=LEVEL").required(false),
                option(
                    "release-version",
                    "RELEASE",
                    "All features get the levels of this Kafka release, such as 4.4.",
                )
                .long("release"),
                dry_run(),
            ])
            .one_of(&["feature", "release-version"])
            .needs("Alter on the cluster")
    };
    Command::noun("feature", "Shows and changes the levels of the cluster's features.").verbs([
        Command::of_cluster("list", "Lists the features with their levels.", list).args([json()]),
        changing("upgrade", "Raises levels. Run it when all nodes have the new release.", upgrade)
            .example("feature upgrade share.version=2"),
        changing("downgrade", "Lowers levels. Level 0 disables a feature.", downgrade)
            .example("feature downgrade share.version=1")
            .args([flag("unsafe", "Even if metadata is lost."), yes()]),
    ])
}

fn list(request: &Request) -> Outcome {
    let all =
        request.connected(async |client| Ok(client.admin().describe_features(None).await?))?;
    let rows = all.features.iter().map(|it| {
        let levels = [it.finalized, it.min, it.max].map(|level| features::shown(&it.name, level));
        [it.name.clone()].into_iter().chain(levels).collect()
    });
    let text = render(&["FEATURE", "LEVEL", "MIN", "MAX"], &Vec::from_iter(rows));
    crate::report::print(Format::of(&request.parsed)?, text.trim_end(), &features::to_json(&all))
}

fn upgrade(request: &Request) -> Outcome {
    change(request, "upgrade", FeatureUpdate::Upgrade)
}

fn downgrade(request: &Request) -> Outcome {
    if request.parsed.has("unsafe") {
        request.confirm("This can lose metadata. Downgrade the cluster")?;
    }
    change(request, "downgrade", features::downgrade(&request.parsed))
}

fn change(request: &Request, verb: &'static str, update: FeatureUpdate) -> Outcome {
    let parsed = &request.parsed;
    let levels = features::wanted(parsed, update)?;
    request.connected(async |_| Ok(()))?;
    features::update(
        &admin_client(parsed, "kalda")?.admin(),
        parsed,
        Change { verb, levels, update },
    )
}
