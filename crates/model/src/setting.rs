//! The values of settings, which a broker describes in its own spelling.

/// Whether two values of a setting mean the same: `a, b` and `a,b`, `0.50` and `0.5`, `True` and `true`.
#[must_use]
pub fn is_same_setting(one: &str, other: &str) -> bool {
    let (one, other) = (one.trim().trim_prefix('+'), other.trim().trim_prefix('+'));
    let is_fraction = one.contains('.') || other.contains('.');
    let is_boolean = one.to_ascii_lowercase().parse::<bool>().is_ok();
    one.split(',').map(str::trim).eq(other.split(',').map(str::trim))
        || is_fraction && one.parse::<f64>().is_ok_and(|number| other.parse() == Ok(number))
        || is_boolean && one.eq_ignore_ascii_case(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_spelling_may_differ() {
        for (one, other) in
            [("a, b", "a,b"), ("0.50", "0.5"), ("1", "1.0"), ("True", "true"), ("+5", " 5")]
        {
            assert!(is_same_setting(one, other) && is_same_setting(other, one), "{one}");
        }
        for (one, other) in
            [("a,b", "b,a"), ("Gzip", "gzip"), ("9007199254740993", "9007199254740992")]
        {
            assert!(!is_same_setting(one, other), "{one}");
        }
    }
}
