//! Subscriptions by regular expression. The coordinator resolves them, in RE2 syntax, so that all
//! members get the same topics.
//!
//! The topics of an expression are a record. They are resolved again when the metadata has changed,
//! at most every ten seconds for each group. All expressions of a group are resolved together, so
//! that a change causes only one rebalance.

use kalda_metadata::Image;
use kalda_model::{MonotonicMs, Offset, WallMs};
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::hir::{Class, HirKind};

use super::draft::Draft;
use super::state::ConsumerChange;
use super::state::{ConsumerState, ResolvedRegex};
use super::views::MemberRights;
use crate::decision::Context;

/// The shortest time between two resolutions in a group. A constant in Kafka.
const REFRESH_PAUSE_MS: i64 = 10_000;
/// The memory limit of a compiled expression.
const COMPILED_BYTES_MAX: usize = 1024 * 1024;

/// An expression that must match a whole topic name.
pub(super) struct Pattern(Regex);

impl Pattern {
    /// # Errors
    /// The reason why the expression is invalid.
    pub(super) fn compile(text: &str) -> Result<Self, String> {
        let text = with_plain_escapes(text);
        // First without the anchors, because unbalanced brackets could match the added ones.
        build(&text)?;
        build(&format!(r"\A(?:{text})\z")).map(Self)
    }

    fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic.as_bytes())
    }
}

/// Matches bytes instead of characters: topic names and RE2's classes such as `\w` are ASCII.
fn build(text: &str) -> Result<Regex, String> {
    let built = RegexBuilder::new(text).unicode(false).size_limit(COMPILED_BYTES_MAX).build();
    built.map_err(|error| {
        let text = error.to_string();
        let reason = text.rsplit_once("error: ").map_or(text.as_str(), |(_, reason)| reason);
        reason.trim_end_matches('.').to_owned()
    })
}

/// Rewrites two escapes of RE2: text between `\Q` and `\E`, which Java's `Pattern.quote` creates, and the classes
/// of Unicode, such as `\pL`.
fn with_plain_escapes(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        let (before, escape) = rest.split_at(at);
        out += before;
        if let Some(quoted) = escape.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            out += &regex::escape(literal);
            rest = after;
        } else if let Some((class, after)) = ascii_class(escape) {
            out += &class;
            rest = after;
        } else {
            let end = escape.char_indices().nth(2).map_or(escape.len(), |(at, _)| at);
            out += &escape[..end];
            rest = &escape[end..];
        }
    }
    out + rest
}

/// The ASCII part of the class of Unicode with which `text` begins, and the text behind it.
fn ascii_class(text: &str) -> Option<(String, &str)> {
    let (letter, rest) = text.strip_prefix('\\')?.split_at_checked(1)?;
    let (name, after) = match (letter, rest.strip_prefix('{')) {
        ("p" | "P", Some(braced)) => braced.split_once('}')?,
        ("p" | "P", None) => rest.split_at_checked(1)?,
        _ => return None,
    };
    let negation = if (letter == "P") == name.starts_with('^') { "" } else { "^" };
    let parsed = regex_syntax::parse(&format!(r"\p{{{}}}", name.trim_prefix('^'))).ok()?;
    let HirKind::Class(Class::Unicode(class)) = parsed.kind() else { return None };
    let ascii = class.iter().take_while(|range| range.start().is_ascii());
    let ranges = ascii.map(|range| [range.start(), range.end().min('\x7f')].map(u32::from));
    let ranges: String = ranges.map(|[start, end]| format!(r"\x{start:02x}-\x{end:02x}")).collect();
    // A class must not be empty, and no topic name has this byte.
    Some((format!(r"[{negation}{ranges}\xff]"), after))
}

/// When a group last resolved its expressions, and when it will again. In memory only.
#[derive(Clone, Default, Debug)]
pub(super) struct RegexChecks {
    /// The end offset of the metadata that was used, and the wall-clock time.
    last: Option<(Offset, WallMs)>,
    /// The time of a delayed resolution.
    due_ms: Option<MonotonicMs>,
    pub(super) rights: MemberRights,
}

impl RegexChecks {
    pub(super) fn due_ms(&self) -> Option<MonotonicMs> {
        self.due_ms
    }

    /// Whether the refresh interval has passed.
    pub(super) fn is_stale(&self, wall_ms: WallMs, refresh_interval_ms: i32) -> bool {
        let interval_ms = i64::from(refresh_interval_ms);
        self.last.is_some_and(|(_, at_ms)| wall_ms > at_ms + interval_ms)
    }

    /// Allows the next resolution immediately, because the result of the last one was lost.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Resolves the expressions if necessary, or schedules it if the last time was too recent.
    /// Returns whether the topics of a member changed.
    pub(super) fn refresh(
        &mut self,
        draft: &mut Draft<'_>,
        cx: &Context<'_>,
        refresh_interval_ms: i32,
    ) -> bool {
        let mut changed = false;
        if self.is_due(&draft.state, cx, refresh_interval_ms) {
            self.last = Some((cx.image.end_offset, cx.wall_ms));
            changed = resolve(draft, cx.image, cx.wall_ms, &self.rights);
            self.rights.on_resolved(&draft.state);
        }
        self.rights.update_views(&mut draft.state, cx.image) || changed
    }

    /// Whether to resolve the expressions. If it is too early for that, starts the timer.
    fn is_due(
        &mut self,
        state: &ConsumerState,
        cx: &Context<'_>,
        refresh_interval_ms: i32,
    ) -> bool {
        let Context { image, wall_ms, .. } = *cx;
        self.due_ms = None;
        if state.subscribed_regexes().is_empty() {
            return false;
        }
        // The first expression of a group is resolved immediately.
        let last = last_of(state).map(|logged| self.last.unwrap_or(logged));
        let stale = self.is_stale(wall_ms, refresh_interval_ms);
        let unresolved = self.rights.are_unresolved(state);
        if !stale && !unresolved && last.is_some_and(|(seen, _)| seen == image.end_offset) {
            return false;
        }
        let free_ms = last.map_or(wall_ms, |(_, at_ms)| at_ms + REFRESH_PAUSE_MS);
        // If the clock was set back, the delay is still at most one pause.
        let free_ms = free_ms.min(wall_ms + REFRESH_PAUSE_MS);
        if free_ms > wall_ms {
            self.due_ms = Some(cx.now_ms + (free_ms - wall_ms));
        }
        free_ms <= wall_ms
    }
}

/// When the group last resolved its expressions, according to the log.
fn last_of(state: &ConsumerState) -> Option<(Offset, WallMs)> {
    let newest = state.group.regexes.values().max_by_key(|resolved| resolved.timestamp_ms)?;
    Some((Offset(newest.version), newest.timestamp_ms))
}

fn resolve(draft: &mut Draft<'_>, image: &Image, wall_ms: WallMs, rights: &MemberRights) -> bool {
    let used: Vec<String> =
        draft.state.subscribed_regexes().into_iter().map(str::to_owned).collect();
    let mut changed = false;
    for regex in used {
        // An expression from the log that does not compile here matches nothing.
        let pattern = Pattern::compile(&regex).ok();
        let matches = |name: &str| pattern.as_ref().is_some_and(|pattern| pattern.matches(name));
        let matched = image.topics.iter().map(|topic| &*topic.name).filter(|name| matches(name));
        let known = draft.state.group.regexes.get(&regex);
        let Some(topics) = rights.select(&draft.state, &regex, known, matched) else { continue };
        // Ignore deleted topics. Their partitions are gone already, so their names need no
        // rebalance.
        let exists = |name: &&String| image.topics.by_name(name).is_some();
        changed |= known.is_none_or(|known| known.topics.iter().filter(exists).ne(&topics));
        if known.is_none_or(|known| known.topics != topics) {
            let version = image.end_offset.0;
            draft.put(ConsumerChange::Regex(
                regex,
                Some(ResolvedRegex { topics, version, timestamp_ms: wall_ms }),
            ));
        }
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matched(pattern: &str, topic: &str) -> bool {
        Pattern::compile(pattern).unwrap().matches(topic)
    }

    #[test]
    fn the_whole_topic_name_must_match() {
        assert!(matched("lo.*", "logs"));
        assert!(!matched("lo", "logs"));
        assert!(!matched("ogs", "logs"));
        assert!(matched("a|logs", "logs"), "the anchors apply to every alternative");
        assert!(!matched("a|log", "logs"));
        assert!(matched("(?i)LOGS", "logs"));
        assert!(matched(r"logs-\d+", "logs-17"));
        assert!(matched("^logs$", "logs"));
    }

    #[test]
    fn quoted_text_matches_literally() {
        assert!(matched(r"\Qa.b\E.*", "a.b-c"));
        assert!(!matched(r"\Qa.b\E", "axb"));
        assert!(matched(r"\Qa.b", "a.b"));
        assert!(matched(r"a\.\w", "a.b"));
    }

    #[test]
    fn classes_of_unicode_match_their_ascii_part() {
        assert!(matched(r"^rx\.\pL", "rx.a") && !matched(r"^rx\.\pL", "rx.1"));
        assert!(matched(r"[\p{Lu}\pN-]+", "A-1") && !matched(r"[\p{Lu}\pN-]+", "a"));
        assert!(matched(r"\PL\p{^Greek}\P{^Latin}", "1ab") && !matched(r"\p{Greek}", "a"));
        assert!(Pattern::compile(r"\p{Nothing}").is_err());
    }

    #[test]
    fn patterns_that_re2_rejects_are_rejected() {
        for pattern in ["[", "a)(b", "(?=a)", r"(a)\1", "*", "a{2000}{2000}", "\\"] {
            assert!(Pattern::compile(pattern).is_err(), "{pattern}");
        }
        assert_eq!(Pattern::compile("[").err().unwrap(), "unclosed character class");
    }
}
