//! The regular expressions of a schema, with limits for their memory and their backtracking.

use std::collections::BTreeMap;

use fancy_regex::{Regex, RegexBuilder};

use super::Node;
use crate::json;
use crate::limits::{self, Steps};

/// The library does not tell the size of an expression, so these limits are tried in turn.
const SIZES: [usize; 4] = [16 << 10, 256 << 10, 2 << 20, 16 << 20];
/// The sum of these sizes for a schema.
const COMPILED_BYTES_MAX: usize = 64 << 20;
const PATTERN_BYTES_MAX: usize = 20_000;
const BACKTRACKS_MAX: usize = 100_000;
/// The steps for a match that may backtrack.
const BACKTRACKING_STEPS: usize = 1_000;

/// `None` for a syntax that the library lacks. The libraries of clients may know it, so such a schema
/// is accepted, and only a match fails.
#[derive(Debug)]
pub(super) struct Patterns(BTreeMap<String, Option<Compiled>>);

#[derive(Debug)]
struct Compiled {
    regex: Regex,
    size: usize,
}

impl Patterns {
    pub(super) fn compile(nodes: &[Node]) -> Result<Self, String> {
        let (mut all, mut used) = (BTreeMap::new(), 0);
        for node in nodes {
            let of_names = node.map("patternProperties").keys().map(String::as_str);
            for pattern in of_names.chain(node.plain["pattern"].as_str()) {
                if !all.contains_key(pattern) {
                    all.insert(
                        pattern.to_owned(),
                        compile(pattern, &mut used).map_err(json::at(pattern))?,
                    );
                }
            }
        }
        Ok(Self(all))
    }

    pub(super) fn is_match(
        &self,
        pattern: &str,
        text: &str,
        steps: &mut Steps,
    ) -> Result<bool, String> {
        let Some(Some(Compiled { regex, size })) = self.0.get(pattern) else {
            return Err(json::at(pattern)("Kalda cannot run this regular expression".to_owned()));
        };
        steps.add(1 + text.len() * (size / SIZES[0]) / 16)?;
        if may_backtrack(pattern) {
            // A look-ahead can read the rest of the text from each position.
            let positions = if pattern.starts_with('^') { 1 } else { text.len() };
            steps.add(BACKTRACKING_STEPS + positions * text.len() / 256)?;
        }
        regex
            .is_match(text)
            .map_err(|_| json::at(pattern)(limits::exceeded(BACKTRACKS_MAX, "backtracking steps")))
    }
}

fn compile(pattern: &str, used: &mut usize) -> Result<Option<Compiled>, String> {
    limits::within(pattern.len(), PATTERN_BYTES_MAX, "bytes in a regular expression")?;
    // The library compiles such an expression in pieces, each up to the limit. Only counts and
    // Unicode classes make a piece large.
    let large = pattern.matches('{').count() + pattern.to_lowercase().matches("\\p").count();
    let pieces = if may_backtrack(pattern) { large.max(1) + pattern.len() / 64 } else { 1 };
    let mut builder = RegexBuilder::new(&with_ascii_classes(pattern));
    for size in SIZES {
        *used += size * pieces;
        limits::within(*used, COMPILED_BYTES_MAX, "bytes for all regular expressions")?;
        match builder.backtrack_limit(BACKTRACKS_MAX).delegate_size_limit(size).build() {
            Ok(regex) => return Ok(Some(Compiled { regex, size })),
            Err(error) if is_too_large(&error) => {}
            Err(_) => return Ok(None),
        }
    }
    Err(limits::exceeded(SIZES[SIZES.len() - 1], "bytes for a regular expression"))
}

fn is_too_large(error: &fancy_regex::Error) -> bool {
    let fancy_regex::Error::CompileError(error) = error else { return false };
    matches!(&**error, fancy_regex::CompileError::InnerError(inner) if inner.size_limit().is_some())
}

/// Whether the expression may have look-arounds, back references or possessive repetitions.
fn may_backtrack(pattern: &str) -> bool {
    pattern.matches("(?").count() > pattern.matches("(?:").count()
        || pattern.as_bytes().windows(2).any(|pair| match pair {
            [b'\\', next] => next.is_ascii_alphanumeric() && !b"dDwWsSpPnrtux".contains(next),
            _ => pair[1] == b'+' && b"+*?}".contains(&pair[0]),
        })
}

/// In ECMA 262, `\d` and `\w` contain only ASCII.
fn with_ascii_classes(pattern: &str) -> String {
    let (mut out, mut chars) = (String::new(), pattern.chars());
    while let Some(first) = chars.next() {
        match if first == '\\' { chars.next() } else { None } {
            Some('d') => out += "[0-9]",
            Some('D') => out += "[^0-9]",
            Some('w') => out += "[0-9A-Za-z_]",
            Some('W') => out += "[^0-9A-Za-z_]",
            second => out.extend([first].into_iter().chain(second)),
        }
    }
    out
}
