//! `topic redrive` and `share-groups --redrive`.

use kalda_client::Properties;
use kalda_operations::Actor;
use kalda_operations::redrive::{self, Redrive};

use crate::commands::args::{operand, option};
use crate::commands::{Command, Request};
use crate::connect::{block_on, client, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::Parsed;
use crate::output::{complain, print_line};
use crate::report::counted;

pub(super) fn command() -> Command {
    Command::of_cluster("redrive", "Sends the records of a dead letter topic back to their topics.", run)
        .notes("Each dead letter is sent once. Every group of its topic receives the record again. A letter that cannot be sent stays for the next run.")
        .needs("Read on the dead letter topic, Write and Read on the other topics, Describe and DescribeConfigs on the groups of the letters, and Read and AlterConfigs on the group redrive-TOPIC")
        .example("topic redrive dlq.orders")
        .args([
            operand("TOPIC"),
            option("trust", "TOPIC", "Send the letters that name this topic to whichever topic has the name now, without a check. Can be repeated."),
        ])
}

fn run(request: &Request) -> Outcome {
    request.connected(async |client| super::existing(request, &client.admin()).await)?;
    block_on(send_back(
        &request.parsed,
        gather(&request.parsed, &["command-config"], &[])?,
        request.name(),
    ))
}

pub(crate) async fn send_back(parsed: &Parsed, mut settings: Properties, topic: &str) -> Outcome {
    let group =
        redrive::group_of(&client(parsed, settings.clone(), "adminclient-1")?.admin(), topic)
            .await?;
    redrive::configure(&mut settings, &group);
    let actor = Actor::of(&client(parsed, settings, "adminclient-1")?);
    let mut run =
        Redrive::new(actor, [topic, &group], parsed.values("trust").map(str::to_owned).collect());
    let outcome = run.run().await;
    print_line(&format!("{} records were sent back to their topics.", run.sent))?;
    if run.lost > 0 {
        print_line(&format!(
            "{} records are deleted from their topics, and {topic} has no copies.",
            run.lost
        ))?;
    }
    for (why, count) in &run.pending {
        complain!("Not sent: {}. {why}", counted(*count, "dead letter"));
    }
    if !run.pending.is_empty() {
        complain!("The next run tries them again. `kalda queue drop {group}` gives them up.");
    }
    outcome?;
    if run.lost > 0 || !run.pending.is_empty() {
        Err(Failure::Reported(Blame::Refused))
    } else {
        Ok(())
    }
}
