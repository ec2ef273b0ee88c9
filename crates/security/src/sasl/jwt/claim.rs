//! Names a claim of a token, also one within another.

use std::fmt;

use serde_json::Value;

/// The keys that lead to a claim.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim(Vec<String>);

impl Claim {
    /// The claim with exactly this name, which may contain dots.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self(vec![name.to_owned()])
    }

    /// A name, or the part of JSONPath that only descends: `$.a.b`, `$['a']['b'][*]` or `[a].[b]`. `None` for a
    /// filter, a function or anything else of JSONPath.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if !text.starts_with(['$', '[']) {
            return Some(Self::named(text));
        }
        let rest = text.strip_prefix('$').unwrap_or(text);
        let mut rest = rest.strip_suffix("[*]").or(rest.strip_suffix(".*")).unwrap_or(rest);
        let mut keys = Vec::new();
        while !rest.is_empty() {
            let step = rest.strip_prefix('.').unwrap_or(rest);
            let (key, after, is_quoted) = match step.as_bytes() {
                [b'[', quote @ (b'\'' | b'"'), ..] => {
                    let (key, after) = step[2..].split_once(char::from(*quote))?;
                    (key, after.strip_prefix(']')?, true)
                }
                [b'[', ..] => step[1..].split_once(']').map(|(key, after)| (key, after, false))?,
                _ => {
                    let (key, after) = step.split_at(step.find(['.', '[']).unwrap_or(step.len()));
                    (key, after, false)
                }
            };
            let is_plain =
                !key.contains(|it: char| "*?@(),' \"".contains(it)) && key.parse::<i64>().is_err();
            if key.is_empty() || !(is_quoted || is_plain) {
                return None;
            }
            keys.push(key.to_owned());
            rest = after;
        }
        (!keys.is_empty()).then_some(Self(keys))
    }

    /// Its value. Null if the token lacks it.
    pub(super) fn of<'a>(&self, claims: &'a Value) -> &'a Value {
        self.0.iter().fold(claims, |value, key| &value[key])
    }

    /// Like [`Claim::of`], but a name with dots that the token lacks is a path, as Keycloak writes it.
    pub(super) fn or_nested<'a>(&self, claims: &'a Value) -> &'a Value {
        match (self.of(claims), &self.0[..]) {
            (Value::Null, [name]) => name.split('.').fold(claims, |value, key| &value[key]),
            (value, _) => value,
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_that_descend_are_accepted() {
        let keys = |text| Claim::parse(text).map(|it| it.0.join("|"));
        for text in ["$.a.b-c", "$['a']['b-c'][*]", "[a].[b-c]", "['a'].[\"b-c\"]", "$.a.['b-c'].*"]
        {
            assert_eq!(keys(text).as_deref(), Some("a|b-c"), "{text}");
        }
        assert_eq!(
            keys("https://example.com/groups").as_deref(),
            Some("https://example.com/groups")
        );
        assert_eq!(keys("$['a.b[']").as_deref(), Some("a.b["));
        for text in [
            "$",
            "$..a",
            "$.a[0]",
            "$.a[?(@.b)]",
            "$.concat($.a)",
            "$.a[*].b",
            "$['a'",
            "$['a','b']",
            "$.a.",
        ] {
            assert_eq!(keys(text), None, "{text}");
        }
    }
}
