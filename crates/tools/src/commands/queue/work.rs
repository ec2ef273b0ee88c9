//! `kalda queue work`: runs a program for each job.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Arg, ArgAction};
use kalda_client::{Job, Settlement};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Map, Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::process::{self, Child};

use super::workers::{self, Handled, Handler};
use crate::commands::args::{number, operand, option};
use crate::commands::{Command, Request};
use crate::failure::Outcome;

/// `EX_DATAERR` of sysexits.h: the input is wrong, so another attempt would fail too.
const REJECTS: i32 = 65;

pub(super) fn command() -> Command {
    Command::of_cluster("work", "Runs a program for each job, with the value on its input, until it is stopped.", run)
        .notes("The exit code 0 accepts the job, and 65 rejects it. After any other end, the job waits for the pauses of the queue. The program gets the variables KALDA_JOB_QUEUE, _TOPIC, _PARTITION, _OFFSET, _ATTEMPT, _KEY, _KEY_BASE64 and _HEADERS. After SIGTERM, the running programs finish. A second signal kills them.")
        .needs("Read on the group and its topics")
        .example("queue work billing --concurrency 4 -- ./charge.py --live")
        .args([
            operand("QUEUE"),
            Arg::new("PROGRAM").required(true).last(true).action(ArgAction::Append),
            number("concurrency", "COUNT", "The most programs at a time. (default: 1)"),
            option("timeout", "DURATION", "Kill a program that takes longer. Until then, its lock is renewed. (default: 1h)"),
        ])
        .args(workers::sources())
}

struct Program {
    words: Vec<String>,
    timeout: Duration,
}

/// A program in a process group of its own, so that Ctrl-C lets it finish. If it is dropped earlier, the group is killed.
struct Running(Child);

fn run(request: &Request) -> Outcome {
    workers::run(
        request,
        1,
        Program { words: request.words[1..].to_vec(), timeout: workers::timeout(request, "1h")? },
    )
}

impl Program {
    fn start(&self, Job { record, attempt, receipt, .. }: &Job) -> std::io::Result<Running> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let headers = Map::from_iter(
            record
                .headers
                .iter()
                .map(|(name, value)| (text(name), json!(value.as_deref().map(text)))),
        );
        let mut command = process::Command::new(&self.words[0]);
        command.args(&self.words[1..]).stdin(Stdio::piped()).process_group(0).envs([
            ("KALDA_JOB_QUEUE", receipt.queue.clone()),
            ("KALDA_JOB_TOPIC", record.partition.topic.to_string()),
            ("KALDA_JOB_PARTITION", record.partition.partition.to_string()),
            ("KALDA_JOB_OFFSET", record.offset.to_string()),
            ("KALDA_JOB_ATTEMPT", attempt.to_string()),
            ("KALDA_JOB_HEADERS", Value::Object(headers).to_string()),
        ]);
        command.env_remove("KALDA_JOB_KEY").env_remove("KALDA_JOB_KEY_BASE64");
        if let Some(key) = &record.key {
            command.env("KALDA_JOB_KEY_BASE64", STANDARD.encode(key));
            command.envs((!key.contains(&0)).then(|| ("KALDA_JOB_KEY", OsStr::from_bytes(key))));
        }
        command.spawn().map(Running)
    }
}

impl Handler for Program {
    async fn handle(&self, job: &Job) -> Handled {
        let mut running = match self.start(job) {
            Ok(running) => running,
            Err(error) if error.kind() == ErrorKind::ArgumentListTooLong => {
                return Settlement::Reject(
                    "its key or its headers are too long for the environment".to_owned(),
                )
                .into();
            }
            Err(error) => return Handled::end(format!("Cannot run {}: {error}", self.words[0])),
        };
        let mut input = running.0.stdin.take().expect("it is piped");
        let feed = async move {
            let _need_not_be_read =
                input.write_all(job.record.value.as_deref().unwrap_or_default()).await;
            drop(input);
            tokio::time::sleep(Duration::MAX).await;
        };
        tokio::select! {
            status = running.0.wait() => match status.as_ref().map(|status| (status.code(), status)) {
                Ok((Some(0), _)) => Settlement::Accept.into(),
                Ok((Some(REJECTS), status)) => Settlement::Reject(status.to_string()).into(),
                Ok((_, status)) => Handled::failed(status.to_string()),
                Err(error) => Handled::failed(error.to_string()),
            },
            _ = tokio::time::timeout(self.timeout, feed) => Handled::failed(format!("killed after {:?}", self.timeout)),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // A child that was waited for has no id.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _already_gone = kill_process_group(group, Signal::KILL);
        }
    }
}
