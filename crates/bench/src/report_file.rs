//! The document with all tables. A run replaces each part as soon as it has measured it, and keeps the
//! others. So a run can be interrupted, and `--only` measures the rest.

use std::fs;
use std::path::Path;

use crate::options::Options;
use crate::report::Part;
use crate::{Outcome, PARTS, apache, figures, plot};

const HEAD: &str = "# Results of `cargo xtask bench`\n\nA value is a median, with the smallest and largest in \
                    brackets. Ratios are calculated per round. The method: `docs/benchmarks.md`.";

/// Writes the parts of this run into `report.md`. It also draws the chart.
pub(crate) fn update(directory: &Path, options: &Options, parts: &[Part]) -> Outcome<()> {
    fs::create_dir_all(directory)?;
    let part = |name: &str| parts.iter().find(|part| part.name == name);
    let chart = directory.join("kafka.svg");
    if let Some(svg) = part("defaults").and_then(plot::against_kafka) {
        fs::write(&chart, svg)?;
    }
    let mut blocks = vec![HEAD.to_owned()];
    blocks.extend(chart.exists().then(|| "![Defaults against defaults](kafka.svg)".to_owned()));
    let peer = if options.is_alone {
        String::new()
    } else {
        format!("; Apache Kafka {}", apache::VERSION)
    };
    let (machine, control) = (figures::machine()?, figures::congestion_control()?);
    let version = std::process::Command::new(&options.binary).arg("--version").output()?.stdout;
    let version = String::from_utf8(version)?.trim().replace("kalda", "Kalda");
    let source = format!(
        "{version}: `{}` on {machine}; congestion control {control}{peer}.",
        options.command
    );
    let file = directory.join("report.md");
    let kept = fs::read_to_string(&file).unwrap_or_default();
    for (name, title, _) in PARTS {
        blocks.extend(match part(name) {
            Some(part) => Some(format!("{}\n\n{source}", part.markdown().trim_end())),
            None => section(&kept, title),
        });
    }
    Ok(fs::write(file, blocks.join("\n\n") + "\n")?)
}

fn section(text: &str, title: &str) -> Option<String> {
    let found = text.split("\n## ").find(|section| section.lines().next() == Some(title))?;
    Some(format!("## {}", found.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::section;

    #[test]
    fn a_part_is_found_by_its_whole_title() {
        let text = "# All\n\n## Small, synced\n\n1\n\n## Small\n\n2\n";
        assert_eq!(section(text, "Small").unwrap(), "## Small\n\n2");
        assert_eq!(section(text, "Large"), None);
    }
}
