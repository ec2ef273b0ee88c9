//! `docs/metrics.md` must describe every metric, and rules and dashboards must use only these.
//! `KALDA_REWRITE=1` writes the tables.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use kalda_metrics::{Family, Kind};

use super::{compat, families, tier};

const HEADING: &str = "## All metrics\n\n";
const COMPAT: &str = "\n## Names for existing dashboards\n\n`metrics.compat=strimzi`, the default, repeats values under these names.\n\n";

fn docs(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(path)
}

fn own() -> Vec<Family> {
    [families::ALL, tier::ALL, super::views::ALL].concat()
}

fn repeated() -> Vec<Family> {
    [compat::ALL, tier::COMPAT].concat()
}

fn table(families: &[Family]) -> String {
    let mut table = "| Name | Type | Labels | Unit | Meaning |\n|---|---|---|---|---|\n".to_owned();
    for it in families {
        let labels: Vec<String> = it.labels.iter().map(|label| format!("`{label}`")).collect();
        let (name, kind, unit, labels) = (it.name, it.kind.name(), it.unit, labels.join(", "));
        writeln!(table, "| `{name}` | {kind} | {labels} | {unit} | {} |", it.help).unwrap();
    }
    table
}

#[test]
fn the_documentation_lists_every_metric() {
    let tables = format!("{}{COMPAT}{}", table(&own()), table(&repeated()));
    let path = docs("metrics.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let (text, written) = page.split_once(HEADING).unwrap();
    if std::env::var_os("KALDA_REWRITE").is_some() {
        return std::fs::write(&path, format!("{text}{HEADING}{tables}")).unwrap();
    }
    assert_eq!(written, tables, "docs/metrics.md is outdated: run this test with KALDA_REWRITE=1");
}

#[test]
fn every_metric_has_a_name_a_unit_and_a_sentence() {
    let mut names = BTreeSet::new();
    for it in own().into_iter().chain(repeated()) {
        assert!(names.insert(it.name), "{} is there twice", it.name);
        assert!(!it.unit.is_empty(), "{} has no unit", it.name);
        let is_sentence = !it.help.starts_with(char::is_lowercase) && it.help.ends_with('.');
        assert!(is_sentence, "{} is not described by a sentence", it.name);
        assert!(!it.help.contains(['\\', '\n', '|']), "{} needs escapes", it.name);
        assert_eq!(it.name.ends_with("_total"), it.kind == Kind::Counter, "{}", it.name);
    }
}

#[test]
fn rules_and_dashboards_use_only_existing_metrics() {
    let is_known = |name: &str| {
        let base = ["_bucket", "_count", "_sum"].iter().find_map(|end| name.strip_suffix(end));
        own()
            .iter()
            .any(|it| it.name == name || it.kind == Kind::Histogram && Some(it.name) == base)
    };
    let is_part = |char: char| char.is_ascii_alphanumeric() || char == '_';
    for file in ["monitoring/alerts.yaml", "monitoring/dashboard.json"] {
        let text = std::fs::read_to_string(docs(file)).unwrap();
        let words = text.split(|char| !is_part(char));
        let prefixes = ["kalda_", "kafka_", "process_"];
        let used: BTreeSet<&str> =
            words.filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix))).collect();
        assert!(used.len() > 10, "{file}: {used:?}");
        let unknown: Vec<_> = used.into_iter().filter(|name| !is_known(name)).collect();
        assert!(unknown.is_empty(), "{file} uses metrics that do not exist: {unknown:?}");
    }
}
