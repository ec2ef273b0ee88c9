//! The text of a rule for topics, such as `replicas=3..; retention.ms=..604800000; names=shop\.[a-z]+`.
//! The controller enforces the rules. See `docs/topic-rules.md`.

use std::collections::BTreeMap;
use std::str::FromStr;

use kalda_extensions::settings::Purpose;
use regex::bytes::{Regex, RegexBuilder};

use crate::config::{ConfigType, topic_key};

/// The limit for the partitions of one topic.
pub const PARTITIONS: &str = "partitions";
/// The limit for the replicas of one partition.
pub const REPLICAS: &str = "replicas";
/// The pattern for names.
pub const NAMES: &str = "names";
/// The most topics with the prefix.
pub const MAX_TOPICS: &str = "max-topics";
/// The most partitions of all topics with the prefix.
pub const MAX_PARTITIONS: &str = "max-partitions";

/// The controller compiles a pattern for each request, so it must be small.
const PATTERN_BYTES_MAX: usize = 256 << 10;

/// The rule of one prefix: its limits by their name, each with its text.
#[derive(Clone, Debug, Default)]
pub struct TopicRule(BTreeMap<String, (Allowed, String)>);

/// The values that a limit allows.
#[derive(Clone, Debug)]
pub enum Allowed {
    /// The numbers from the first to the second.
    Range(f64, f64),
    /// These words. Each item of a list must be one of them.
    Words(Vec<String>),
    /// The names that match as a whole.
    Pattern(Regex),
}

impl TopicRule {
    /// A limit and its text.
    #[must_use]
    pub fn limit(&self, name: &str) -> Option<&(Allowed, String)> {
        self.0.get(name)
    }

    /// The names of the topic settings that have a limit.
    pub fn settings(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str).filter(|name| topic_key(name).is_some())
    }
}

impl FromStr for TopicRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut limits = BTreeMap::new();
        for part in text.split(';').map(str::trim).filter(|part| !part.is_empty()) {
            let (name, value) =
                part.split_once('=').ok_or_else(|| format!("{part} is not like name=value"))?;
            let (name, value) = (name.trim(), value.trim());
            let allowed = Allowed::read(name, value).map_err(|why| format!("{name} {why}"))?;
            if limits.insert(name.to_owned(), (allowed, value.to_owned())).is_some() {
                return Err(format!("{name} is there twice"));
            }
        }
        if limits.is_empty() { Err("the rule has no limit".to_owned()) } else { Ok(Self(limits)) }
    }
}

impl Allowed {
    fn read(name: &str, text: &str) -> Result<Self, String> {
        match name {
            NAMES => pattern(text).map(Self::Pattern),
            MAX_TOPICS | MAX_PARTITIONS => match text.parse::<u32>() {
                Ok(most) => Ok(Self::Range(0.0, most.into())),
                Err(_) => Err(format!("takes a number, not {text}")),
            },
            PARTITIONS | REPLICAS => range(name, text),
            _ => Self::of_setting(name, text),
        }
    }

    fn of_setting(name: &str, text: &str) -> Result<Self, String> {
        let key = topic_key(name).ok_or_else(|| {
            format!("is neither a topic setting nor one of {NAMES}, {PARTITIONS}, {REPLICAS}, {MAX_TOPICS} and {MAX_PARTITIONS}")
        })?;
        if !Purpose::Rule.includes(name) {
            return Err("cannot have a limit".to_owned());
        }
        if matches!(
            key.kind,
            ConfigType::Int | ConfigType::Short | ConfigType::Long | ConfigType::Double
        ) {
            return range(name, text);
        }
        let words = Vec::from_iter(text.split(',').map(|word| word.trim().to_owned()));
        match words.iter().find(|word| word.is_empty() || key.validate(word).is_err()) {
            Some(word) => Err(format!("cannot have the value '{word}'")),
            None => Ok(Self::Words(words)),
        }
    }

    /// How far the value of the limit `name` is from the allowed ones. Zero if it is allowed.
    #[must_use]
    pub fn distance(&self, name: &str, value: &str) -> f64 {
        let is_allowed = match (self, number(name, value)) {
            (Self::Range(from, _), Some(number)) if number < *from => return from - number,
            (Self::Range(_, to), Some(number)) if number > *to => return number - to,
            (Self::Range(..), number) => number.is_some(),
            (Self::Words(words), _) => value
                .split(',')
                .all(|item| words.iter().any(|word| word.eq_ignore_ascii_case(item.trim()))),
            (Self::Pattern(pattern), _) => pattern.is_match(value.as_bytes()),
        };
        if is_allowed { 0.0 } else { f64::INFINITY }
    }
}

/// A retention of -1 has no end, so it is more than every other.
fn number(name: &str, text: &str) -> Option<f64> {
    let number = text.trim().parse::<f64>().ok().filter(|number| number.is_finite())?;
    Some(if number < 0.0 && name.contains("retention.") { f64::INFINITY } else { number })
}

/// `1..48`, `3..`, `..48` or `3`.
fn range(name: &str, text: &str) -> Result<Allowed, String> {
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let end = |end: &str, open| if end.trim().is_empty() { Some(open) } else { number(name, end) };
    match end(from, f64::NEG_INFINITY).zip(end(to, f64::INFINITY)) {
        Some((from, to)) if from <= to && !text.is_empty() => Ok(Allowed::Range(from, to)),
        _ => Err(format!("takes a range such as 1..10, 3.. or ..10, not '{text}'")),
    }
}

fn pattern(text: &str) -> Result<Regex, String> {
    let build =
        |text: &str| RegexBuilder::new(text).unicode(false).size_limit(PATTERN_BYTES_MAX).build();
    // Alone first, so that a stray parenthesis cannot end the group that anchors it.
    build(text).and_then(|_| build(&format!("^(?:{text})$"))).map_err(|error| {
        let error = error.to_string();
        format!(
            "is not a regular expression: {}",
            error.rsplit("error: ").next().unwrap_or_default()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_allows_its_values() {
        let rule = r"names=a\.\w+|b; replicas=3..; partitions=2; retention.ms=10..20; retention.bytes=5..; cleanup.policy=compact, delete; preallocate=false;";
        let rule: TopicRule = rule.parse().unwrap();
        for (name, allowed, refused) in [
            ("names", &["a.x1", "b"][..], &["a.", "bb", "a.x-y"][..]),
            ("replicas", &["3", "9"], &["2"]),
            ("partitions", &["2"], &["1", "3"]),
            ("retention.ms", &["10", " 20"], &["9", "21", "-1", "soon"]),
            ("retention.bytes", &["5", "-1"], &["4"]),
            ("cleanup.policy", &["delete", "delete, compact"], &[""]),
            ("preallocate", &["FALSE"], &["true"]),
        ] {
            let is_allowed =
                |value: &&str| rule.limit(name).unwrap().0.distance(name, value) == 0.0;
            assert!(allowed.iter().all(is_allowed) && !refused.iter().any(is_allowed), "{name}");
        }
    }

    #[test]
    fn a_rule_that_could_not_hold_is_refused() {
        for (text, why) in [
            (" ; ", "the rule has no limit"),
            ("replicas", "replicas is not like name=value"),
            ("replicas=3..1", "replicas takes a range"),
            ("replicas=", "replicas takes a range"),
            ("replicas=NaN", "replicas takes a range"),
            ("replicas=1; replicas=2", "replicas is there twice"),
            ("max-topics=1..2", "max-topics takes a number"),
            ("retention=1", "retention is neither a topic setting"),
            ("erase.orders=x", "erase.orders cannot have a limit"),
            ("cleanup.policy=compacted", "cleanup.policy cannot have the value 'compacted'"),
            ("names=a)|(b", "names is not a regular expression"),
            ("names=((a{99}){99}){99}", "names is not a regular expression"),
        ] {
            let error = text.parse::<TopicRule>().unwrap_err();
            assert!(error.starts_with(why), "{text}: {error}");
        }
    }
}
