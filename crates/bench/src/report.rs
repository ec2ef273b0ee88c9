//! The results: figures by part and system, printed as they are measured and written as a document
//! afterwards.

use std::fmt::{self, Write as _};

use crate::figures::Samples;

/// Whether a lower or a higher figure is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Better {
    /// A cost.
    Less,
    /// A rate.
    More,
}

impl Better {
    fn reaches(self, figure: f64, goal: f64) -> bool {
        match self {
            Self::Less => figure <= goal,
            Self::More => figure >= goal,
        }
    }
}

/// A goal: the ratio of Kalda's figure to that of `against`, as a maximum or minimum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Goal {
    pub(crate) against: &'static str,
    pub(crate) ratio: f64,
}

/// One figure for each measured system, Kalda's first.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) figure: String,
    pub(crate) better: Better,
    pub(crate) values: Vec<(&'static str, Samples)>,
    pub(crate) goals: Vec<Goal>,
    /// An absolute goal for Kalda's figure: the maximum of a cost, or the minimum of a rate.
    pub(crate) bound: Option<f64>,
}

impl Row {
    /// A cost without a goal.
    pub(crate) fn cost(figure: impl Into<String>, values: Vec<(&'static str, Samples)>) -> Self {
        Self { figure: figure.into(), better: Better::Less, values, goals: Vec::new(), bound: None }
    }

    /// A rate without a goal.
    pub(crate) fn rate(figure: impl Into<String>, values: Vec<(&'static str, Samples)>) -> Self {
        Self { better: Better::More, ..Self::cost(figure, values) }
    }

    /// Adds a goal.
    pub(crate) fn goal(mut self, against: &'static str, ratio: f64) -> Self {
        self.goals.push(Goal { against, ratio });
        self
    }

    /// Adds an absolute maximum.
    pub(crate) fn at_most(self, bound: f64) -> Self {
        Self { better: Better::Less, bound: Some(bound), ..self }
    }

    /// Adds an absolute minimum.
    pub(crate) fn at_least(self, bound: f64) -> Self {
        Self { better: Better::More, bound: Some(bound), ..self }
    }

    /// Whether Kalda's figure is within its bound; `None` without a bound or a measurement.
    fn is_within(&self) -> Option<bool> {
        let (_, kalda) = self.values.first()?;
        Some(self.better.reaches(kalda.median()?, self.bound?))
    }

    /// Whether there is a goal or a bound.
    fn has_goal(&self) -> bool {
        !self.goals.is_empty() || self.bound.is_some()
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

    /// Each goal, and whether it is reached; `None` if its system was not measured.
    pub(crate) fn reached(&self) -> Vec<(Goal, Option<bool>)> {
        let ratios = self.ratios();
        let reached = |goal: &Goal| {
            let (_, ratio) = ratios.iter().find(|(name, _)| *name == goal.against)?;
            Some(self.better.reaches(ratio.median()?, goal.ratio))
        };
        self.goals.iter().map(|goal| (*goal, reached(goal))).collect()
    }

    fn goal_text(&self) -> String {
        let sign = if self.better == Better::Less { '≤' } else { '≥' };
        let goals = self.reached().into_iter().map(|(goal, reached)| {
            format!("{sign} {} × {}: {}", shown(goal.ratio), goal.against, verdict(reached))
        });
        let bound =
            self.bound.map(|bound| format!("{sign} {bound}: {}", verdict(self.is_within())));
        bound.into_iter().chain(goals).collect::<Vec<_>>().join("; ")
    }
}

fn verdict(reached: Option<bool>) -> &'static str {
    match reached {
        Some(true) => "reached",
        Some(false) => "**missed**",
        None => "not measured",
    }
}

/// A ratio as a fraction, such as `1/15`.
fn shown(ratio: f64) -> String {
    let inverse = (1.0 / ratio).round();
    match inverse > 1.0 && (ratio * inverse - 1.0).abs() < 1e-9 {
        true => format!("1/{inverse}"),
        false => ratio.to_string(),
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
        match self.has_goal() {
            true => write!(f, " goal {}", self.goal_text()),
            false => Ok(()),
        }
    }
}

/// A part of the report, with notes for the reader.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    pub(crate) notes: Vec<String>,
    pub(crate) rows: Vec<Row>,
}

impl Part {
    /// A part without rows.
    pub(crate) fn new(name: &'static str, title: &'static str) -> Self {
        Self { name, title, notes: Vec::new(), rows: Vec::new() }
    }

    /// Adds a note and prints it.
    pub(crate) fn note(&mut self, note: impl Into<String>) {
        let note = note.into();
        println!("  {note}");
        self.notes.push(note);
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
        let has_goals = self.rows.iter().any(Row::has_goal);
        if has_goals {
            head.push("Goal".to_owned());
        }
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
            if has_goals {
                cells.push(row.goal_text());
            }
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
    fn a_goal_applies_to_the_median_of_the_ratios() {
        let values =
            vec![("Kalda", samples(&[1.0, 2.0, 1.0])), ("Other", samples(&[4.0, 4.0, 8.0]))];
        let row = Row::cost("cost", values.clone()).goal("Other", 0.25).goal("Missing", 1.0);
        assert_eq!(row.ratios()[0].1.to_string(), "0.25 [0.12..0.50]");
        let reached: Vec<_> = row.reached().into_iter().map(|(_, reached)| reached).collect();
        assert_eq!(reached, [Some(true), None]);
        let row = Row::rate("rate", values).goal("Other", 0.3);
        assert_eq!(row.reached()[0].1, Some(false));
        assert!(row.to_string().ends_with("goal ≥ 0.3 × Other: **missed**"));
    }

    #[test]
    fn a_bound_applies_only_to_kalda() {
        let values = vec![("Kalda", samples(&[1.0, 2.0, 9.0])), ("Other", samples(&[0.5]))];
        let row = Row::cost("cost", values).at_most(1.5);
        assert!(row.to_string().ends_with("goal ≤ 1.5: **missed**"));
        assert!(row.clone().at_least(2.5).to_string().ends_with("goal ≥ 2.5: **missed**"));
        assert!(row.clone().at_least(2.0).to_string().ends_with("goal ≥ 2: reached"));
        assert!(row.at_most(2.0).to_string().ends_with("goal ≤ 2: reached"));
    }
}
