//! `kafka-ready`: waits for brokers. Compose files call it as `cub kafka-ready -b SERVERS COUNT SECONDS`.

use std::time::Duration;

use kalda_client::Properties;
use kalda_inspect::polling::Polling;
use kalda_tools::connect::{block_on, client_of, properties_file};
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::output::print_line;
use tokio::time::{Instant, sleep, timeout_at};

const USAGE: &str = "usage: cub kafka-ready [-b SERVERS] [-c CLIENT_PROPERTIES] COUNT SECONDS";
/// After an attempt that has failed.
const PAUSE: Duration = Duration::from_millis(250);

/// Returns when the cluster has enough brokers, or an error after the given time.
pub(super) fn run(args: &[String]) -> Outcome {
    let mut properties = Properties::default();
    let mut numbers = Vec::new();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or_else(|| Failure::usage(USAGE));
        match arg.as_str() {
            "-b" | "--bootstrap-servers" => properties.set("bootstrap.servers", value()?.as_str()),
            "-c" | "--config" => properties.extend(properties_file(value()?)?),
            number => numbers.push(number.parse::<u32>().map_err(|_| Failure::usage(USAGE))?),
        }
    }
    let [count, seconds] = numbers[..] else { return Err(Failure::usage(USAGE)) };
    let found = block_on(async {
        let deadline = Instant::now() + Duration::from_secs(seconds.into());
        let mut last = "no broker responded".to_owned();
        let wait = async {
            loop {
                let (admin, wait) =
                    (client_of(properties.clone(), "cub")?.admin(), Polling::start());
                last = loop {
                    match admin.nodes().await {
                        Ok(nodes) if nodes.len() >= count as usize => return Ok(nodes.len()),
                        Ok(nodes) => last = format!("only {} brokers responded", nodes.len()),
                        Err(error) => break error.to_string(),
                    }
                    wait.pause().await;
                };
                sleep(PAUSE).await;
            }
        };
        timeout_at(deadline, wait).await.unwrap_or_else(|_| {
            Err(Failure::Message(format!("expected {count} brokers in {seconds} s: {last}")))
        })
    })?;
    Ok(print_line(&format!("{found} brokers are ready."))?)
}
