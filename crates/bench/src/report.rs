//! The results: figures by part and system, printed as they are measured and written as a document
//! afterwards.

use std::fmt::{self, Write as _};

use crate::figures::Samples;
use crate::rounds::Tally;

/// Whether a lower or a higher figure is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Better {
    /// A cost.
    Less,
    /// A rate.
    More,
}

/// One figure for each measured system, Kalda's first.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) figure: String,
    pub(crate) better: Better,
    pub(crate) values: Vec<(&'static str, Samples)>,
    /// Its name in the README's chart, if it is there.
    pub(crate) headline: Option<&'static str>,
}

impl Row {
    /// A cost.
    pub(crate) fn cost(figure: impl Into<String>, values: Vec<(&'static str, Samples)>) -> Self {
        Self { figure: figure.into(), better: Better::Less, values, headline: None }
    }

    /// A rate.
    pub(crate) fn rate(figure: impl Into<String>, values: Vec<(&'static str, Samples)>) -> Self {
        Self { better: Better::More, ..Self::cost(figure, values) }
    }

    /// The ratio of Kalda's figure to each other system's, by round.
    pub(crate) fn ratios(&self) -> Vec<(&'static str, Samples)> {
        match self.values.split_first() {
            Some(((_, kalda), others)) => {
                others.iter().map(|(name, other)| (*name, kalda.by(other))).collect()
            }
            None => Vec::new(),
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.figure)?;
        for (name, samples) in &self.values {
            write!(f, " {name} {samples};")?;
        }
        for (name, ratio) in self.ratios() {
            write!(f, " ÷ {name} {ratio};")?;
        }
        Ok(())
    }
}

/// A part of the report, with notes for the reader.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    pub(crate) notes: Vec<String>,
    pub(crate) rows: Vec<Row>,
    pub(crate) rounds: Tally,
}

impl Part {
    /// A part without rows.
    pub(crate) fn new(name: &'static str, title: &'static str) -> Self {
        Self { name, title, notes: Vec::new(), rows: Vec::new(), rounds: Tally::default() }
    }

    /// Adds a note and prints it, unless the part has it already.
    pub(crate) fn note(&mut self, note: impl Into<String>) {
        let note = note.into();
        if !self.notes.contains(&note) {
            println!("  {note}");
            self.notes.push(note);
        }
    }

    /// Adds a figure and prints it, because the whole run takes long.
    pub(crate) fn row(&mut self, row: Row) {
        println!("  {row}");
        self.rows.push(row);
    }

    /// All measured systems, in the order of their first row.
    fn subjects(&self) -> Vec<&'static str> {
        let mut subjects = Vec::new();
        for (name, _) in self.rows.iter().flat_map(|row| &row.values) {
            if !subjects.contains(name) {
                subjects.push(*name);
            }
        }
        subjects
    }

    /// A table with Kalda's figures, those of the other systems, and the ratios.
    pub(crate) fn markdown(&self) -> String {
        let mut text = format!("## {}\n\n", self.title);
        for note in &self.notes {
            let _ = writeln!(text, "- {note}");
        }
        if !self.notes.is_empty() {
            text.push('\n');
        }
        let subjects = self.subjects();
        let ratios: Vec<&str> = subjects.iter().skip(1).copied().collect();
        let mut head = vec!["Figure".to_owned()];
        head.extend(subjects.iter().map(|name| (*name).to_owned()));
        head.extend(ratios.iter().map(|name| format!("Kalda ÷ {name}")));
        let _ = writeln!(text, "| {} |\n|{}", head.join(" | "), "---|".repeat(head.len()));
        for row in &self.rows {
            let found = |values: &[(&str, Samples)], name: &str| {
                let value = values.iter().find(|(of, _)| *of == name);
                value.map(|(_, samples)| samples.to_string()).unwrap_or_default()
            };
            let mut cells = vec![row.figure.clone()];
            cells.extend(subjects.iter().map(|name| found(&row.values, name)));
            let by = row.ratios();
            cells.extend(ratios.iter().map(|name| found(&by, name)));
            let _ = writeln!(text, "| {} |", cells.join(" | "));
        }
        text.push('\n');
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(values: &[f64]) -> Samples {
        values.iter().copied().collect()
    }

    #[test]
    fn a_saturated_system_has_no_latency_and_no_ratio() {
        let values =
            vec![("Kalda", samples(&[1.0])), ("Other", samples(&[crate::figures::SATURATED]))];
        let text = Row::cost("p50", values).to_string();
        assert!(text.ends_with("Other did not keep up; ÷ Other not measured;"), "{text}");
    }

    #[test]
    fn ratios_are_taken_within_each_round() {
        let values =
            vec![("Kalda", samples(&[1.0, 2.0, 1.0])), ("Other", samples(&[4.0, 4.0, 8.0]))];
        let part = Part { rows: vec![Row::cost("cost", values)], ..Part::new("part", "A part") };
        let row = "| cost | 1.00 [1.00..2.00] | 4.00 [4.00..8.00] | 0.25 [0.12..0.50] |";
        assert!(part.markdown().contains(row), "{}", part.markdown());
    }
}
