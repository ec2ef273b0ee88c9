//! `--watch`: runs a tool again and again, as `watch` does, without the start of a process each time.

use std::io::IsTerminal as _;
use std::time::Duration;

use kalda_tools::call::Call;
use kalda_tools::connect::block_on;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::options::name_of;
use kalda_tools::output::{CLEAR, print_line};

use crate::tool::Tool;

const INTERVAL_DEFAULT: Duration = Duration::from_secs(2);

/// Removes `--watch`, `--watch 5` or `--watch=5` from the arguments. Returns the interval.
pub(crate) fn take(args: &mut Vec<String>) -> Outcome<Option<Duration>> {
    let is_watch = |arg: &String| arg.starts_with("--") && name_of(arg) == Some("watch");
    let Some(at) = args.iter().position(is_watch) else { return Ok(None) };
    let option = args.remove(at);
    let seconds = match option.split_once('=') {
        Some((_, seconds)) => seconds.to_owned(),
        None if args.get(at).is_some_and(|next| next.parse::<f64>().is_ok()) => args.remove(at),
        None => return Ok(Some(INTERVAL_DEFAULT)),
    };
    let interval = seconds.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
    let invalid = || Failure::usage(format!("--watch takes a number of seconds, not {seconds}"));
    interval.map(Some).ok_or_else(invalid)
}

/// Runs the tool until it fails or is interrupted.
pub(crate) fn run(tool: Tool, call: &Call, interval: Duration) -> Outcome {
    loop {
        if std::io::stdout().is_terminal() {
            print_line(CLEAR)?;
        }
        tool.run(call)?;
        block_on(async {
            tokio::time::sleep(interval).await;
            Ok(())
        })?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_is_optional() {
        let taken = |line: &str| {
            let mut args = line.split(' ').map(str::to_owned).collect();
            let interval = take(&mut args).map(|it| it.map(|it| it.as_millis()));
            (interval.ok(), args.join(" "))
        };
        assert_eq!(taken("--list --watch --json"), (Some(Some(2000)), "--list --json".to_owned()));
        assert_eq!(taken("--watch 0.5 --list"), (Some(Some(500)), "--list".to_owned()));
        assert_eq!(taken("--watch=5 --list"), (Some(Some(5000)), "--list".to_owned()));
        assert_eq!(taken("--list"), (Some(None), "--list".to_owned()));
        assert_eq!(taken("--watch=x --list").0, None);
    }
}
