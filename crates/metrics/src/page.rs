//! A page of metrics as text, in the format of OpenMetrics or the older one of Prometheus.

use std::fmt::{NumBuffer, Write as _};

use crate::histogram::{Distribution, Durations};

/// The format of a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// Version 0.0.4 of the format of Prometheus.
    Prometheus,
}

impl Format {
    /// The format for a client that accepts these types of content (the header `Accept`).
    #[must_use]
    pub fn accepted(accept: &str) -> Self {
        if accept.contains("application/openmetrics-text") {
            Self::OpenMetrics
        } else {
            Self::Prometheus
        }
    }

    /// The value of the header `Content-Type`.
    #[must_use]
    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// The type of a metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A number that only grows. Its name ends with `_total`.
    Counter,
    /// A number that can rise and fall.
    Gauge,
    /// A distribution over buckets.
    Histogram,
    /// Any number, under a name that a client has chosen.
    Unknown,
}

impl Kind {
    /// The name of the type in OpenMetrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
            Self::Unknown => "unknown",
        }
    }
}

/// A metric: its name, and what it means for all label values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Family {
    /// The name, as in queries.
    pub name: &'static str,
    /// The type.
    pub kind: Kind,
    /// What one is: a word such as `seconds`, `bytes` or `partitions`.
    pub unit: &'static str,
    /// The names of the labels.
    pub labels: &'static [&'static str],
    /// One sentence.
    pub help: &'static str,
}

/// The labels of a series, as text. Many series can share them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Labels(String);

impl Labels {
    /// Labels with these names and values. Values may contain any characters.
    #[must_use]
    pub fn new<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut labels = Self::default();
        for (name, value) in pairs {
            labels.push(name, value);
        }
        labels
    }

    /// Adds a label.
    pub fn push(&mut self, name: &str, value: &str) {
        if !self.0.is_empty() {
            self.0.push(',');
        }
        self.0.push_str(name);
        self.0.push_str("=\"");
        for character in value.chars() {
            match character {
                '\\' => self.0.push_str("\\\\"),
                '"' => self.0.push_str("\\\""),
                '\n' => self.0.push_str("\\n"),
                other => self.0.push(other),
            }
        }
        self.0.push('"');
    }

    /// These labels and one more.
    #[must_use]
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut labels = self.clone();
        labels.push(name, value);
        labels
    }

    /// These labels and one more, whose value is a number.
    #[must_use]
    pub fn with_number(&self, name: &str, value: i64) -> Self {
        let mut digits = NumBuffer::new();
        Self([&*self.0, ",", name, "=\"", value.format_into(&mut digits), "\""].concat())
    }
}

/// A page that is being written. The series of a metric must follow its [`Page::family`].
#[derive(Debug)]
pub struct Page {
    text: String,
    format: Format,
    /// The name of the current metric.
    name: String,
    series_left: usize,
    left_out: u64,
}

impl Page {
    /// An empty page for at most `series_max` series.
    #[must_use]
    pub fn new(format: Format, series_max: usize) -> Self {
        Self {
            text: String::with_capacity(64 << 10),
            format,
            name: String::new(),
            series_left: series_max,
            left_out: 0,
        }
    }

    /// Begins a metric.
    pub fn family(&mut self, family: &Family) {
        let described = self.begin(family.name, family.kind, family.help);
        // OpenMetrics allows a unit only at the end of the name.
        let has_unit = described.strip_suffix(family.unit).is_some_and(|it| it.ends_with('_'));
        if self.format == Format::OpenMetrics && has_unit {
            let line = format!("# UNIT {described} {}\n", family.unit);
            self.text.push_str(&line);
        }
    }

    /// Begins a metric whose name is only known now. It must be a valid name, and `help` a line.
    /// Returns the name in its description.
    pub fn begin<'a>(&mut self, name: &'a str, kind: Kind, help: &str) -> &'a str {
        name.clone_into(&mut self.name);
        let (described, kind) = match (self.format, kind) {
            (Format::OpenMetrics, Kind::Counter) => (name.trim_end_matches("_total"), kind.name()),
            (Format::Prometheus, Kind::Unknown) => (name, "untyped"),
            _ => (name, kind.name()),
        };
        let lines = format!("# HELP {described} {help}\n# TYPE {described} {kind}\n");
        self.text.push_str(&lines);
        described
    }

    /// Writes a series of the current metric.
    pub fn value(&mut self, labels: &Labels, value: impl Into<Value>) {
        if self.begin_series(1) {
            self.sample("", labels, value.into());
        }
    }

    /// Writes a metric with a single series. It does not count towards the limit.
    pub fn single(&mut self, family: &Family, value: impl Into<Value>) {
        self.family(family);
        self.sample("", &Labels::default(), value.into());
    }

    /// Writes a histogram of the current metric: the sum of these.
    pub fn durations<'a>(
        &mut self,
        labels: &Labels,
        parts: impl IntoIterator<Item = &'a Durations>,
    ) {
        let seen = Distribution::of(parts);
        if !self.begin_series(seen.cumulated().count() + 3) {
            return;
        }
        for (bound_us, count) in seen.cumulated() {
            let bound = seconds(bound_us).to_string();
            self.sample("_bucket", &labels.with("le", &bound), count.into());
        }
        self.sample("_bucket", &labels.with("le", "+Inf"), seen.count().into());
        self.sample("_count", labels, seen.count().into());
        self.sample("_sum", labels, seconds(seen.sum_us).into());
    }

    /// How many series had no place.
    #[must_use]
    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    /// The complete page.
    #[must_use]
    pub fn finish(mut self) -> String {
        if self.format == Format::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.text
    }

    fn begin_series(&mut self, count: usize) -> bool {
        if self.left_out > 0 || count > self.series_left {
            self.left_out += count as u64;
            return false;
        }
        self.series_left -= count;
        true
    }

    fn sample(&mut self, suffix: &str, labels: &Labels, value: Value) {
        let text = &mut self.text;
        text.push_str(&self.name);
        text.push_str(suffix);
        if !labels.0.is_empty() {
            text.push('{');
            text.push_str(&labels.0);
            text.push('}');
        }
        text.push(' ');
        match value {
            Value::Whole(value) => text.push_str(value.format_into(&mut NumBuffer::new())),
            Value::Real(f64::INFINITY) => text.push_str("+Inf"),
            Value::Real(f64::NEG_INFINITY) => text.push_str("-Inf"),
            // Writing to a string cannot fail.
            Value::Real(value) => write!(text, "{value}").unwrap_or_default(),
        }
        text.push('\n');
    }
}

/// The value of a series.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Value {
    /// An integer.
    Whole(i64),
    /// Any number.
    Real(f64),
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::Whole(value)
    }
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Whole(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Self::from(value as u64)
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Whole(value.into())
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::Real(value)
    }
}

fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}

#[cfg(test)]
mod tests;
