//! The manual page of a command, without its head.

use std::io::{self, Write as _};

use clap::Command;
use clap_mangen::Man;

use crate::output::stdout;

/// Each verb is a section of the page.
pub(super) fn print(command: Command) -> io::Result<()> {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    let mut output = stdout();
    output.write_all(sections(&command)?.as_bytes())?;
    for verb in command.get_subcommands() {
        let body = sections(verb)?.replace("\n.SH ", "\n.SS ");
        write!(output, ".SH {}\n{body}", verb.get_name().to_uppercase())?;
    }
    output.flush()
}

fn sections(command: &Command) -> io::Result<String> {
    let (page, mut text) = (Man::new(command.clone()), Vec::new());
    page.render_synopsis_section(&mut text)?;
    page.render_description_section(&mut text)?;
    page.render_options_section(&mut text)?;
    if command.get_after_help().is_some() {
        page.render_extra_section(&mut text)?;
    }
    Ok(String::from_utf8_lossy(&text).replace("\n.SH EXTRA", "\n.SH NOTES"))
}
