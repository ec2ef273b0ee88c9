//! The only binary: broker, controller and all tools.
//!
//! Run it as `kalda <tool> …`, or through a link with the name of a Kafka tool, such as
//! `kafka-topics` or `kafka-topics.sh`. This file only selects the tool and the exit code.

mod allocator;
mod completions;
mod container;
mod controller_file;
mod links;
mod logging;
mod man;
mod node_file;
mod start;
mod storage;
mod tool;
mod watch;

use std::process::ExitCode;

use kalda_extensions::builds::{self, Build};
use kalda_tools::call::Call;
use kalda_tools::failure::Outcome;
use kalda_tools::output::{self, complain};

use tool::Tool;

fn main() -> ExitCode {
    allocator::return_large_blocks();
    builds::set_commit(env!("KALDA_BUILD_COMMIT"));
    let mut args: Vec<String> =
        std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()).collect();
    let program = if args.is_empty() { String::new() } else { args.remove(0) };
    let program = program.rsplit('/').next().unwrap_or_default().to_owned();
    if let Some(tool) = Tool::by_link(&program) {
        return run(tool, program, args);
    }
    let Some(name) = (!args.is_empty()).then(|| args.remove(0)) else {
        complain!("{}", tool::first_screen());
        return ExitCode::FAILURE;
    };
    match name.as_str() {
        "help" | "--help" | "-h" => {
            let text = match args.first().map(String::as_str) {
                Some("all") => tool::overview(),
                _ => tool::first_screen(),
            };
            finish(output::print_line(text.trim_end()).map_err(Into::into), false)
        }
        "--version" | "-V" | "version" => {
            let line = format!("kalda {}", Build::current());
            finish(output::print_line(&line).map_err(Into::into), false)
        }
        _ => match Tool::by_name(&name) {
            Some(tool) => run(tool, format!("{program} {name}"), args),
            None => {
                complain!("{}", tool::unknown(&name));
                ExitCode::FAILURE
            }
        },
    }
}

fn run(tool: Tool, name: String, args: Vec<String>) -> ExitCode {
    // The broker sets up its own logging and parses its own arguments.
    if tool == Tool::Start {
        let mut line = vec![name];
        line.extend(args);
        return start::run(&line);
    }
    if tool == Tool::Container
        && let Some(code) = container::start(&args)
    {
        return code;
    }
    logging::to_stderr();
    let is_strict = args.iter().any(|arg| arg == "--strict-exit");
    let mut args: Vec<String> = args.into_iter().filter(|arg| arg != "--strict-exit").collect();
    let outcome = watch::take(&mut args).and_then(|interval| {
        let call = Call { name, args };
        match interval {
            Some(interval) => watch::run(tool, &call, interval),
            None => tool.run(&call),
        }
    });
    finish(outcome, is_strict)
}

fn finish(outcome: Outcome, is_strict: bool) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(is_strict),
    }
}
