//! Splits the text of a filter or a search into terms, and a term into its parts.

use kalda_schemas::Side;

/// Longer ones come first.
const OPERATORS: [&str; 9] = ["!=", "==", "^=", "<=", ">=", "=", "~", "<", ">"];

/// A term without its quotation marks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Word {
    /// The term.
    pub text: String,
    /// Where in `text` the last opening quotation mark was.
    pub quoted_at: Option<usize>,
}

/// A word, split at its first operator. Missing parts are empty.
pub(crate) struct Parts<'a> {
    pub(crate) minus: &'a str,
    /// All that follows the minus.
    pub(crate) term: &'a str,
    pub(crate) name: &'a str,
    pub(crate) operator: &'a str,
    pub(crate) operand: &'a str,
}

/// What a term looks at.
#[derive(Clone, Copy)]
pub(crate) enum Subject<'a> {
    Data(Side),
    /// With all that follows `$` or `key`.
    Path(Side, &'a str),
    /// With all that follows `header:`.
    Header(&'a str),
    Time,
}

impl Word {
    pub(crate) fn parts(&self) -> Parts<'_> {
        let has_minus = self.text.len() > 1 && self.text.starts_with('-');
        let (minus, term) = self.text.split_at(usize::from(has_minus));
        let operator_at = |(at, _): (usize, char)| {
            Some((at, OPERATORS.into_iter().find(|it| term[at..].starts_with(it))?))
        };
        let (at, operator) = term.char_indices().find_map(operator_at).unwrap_or((term.len(), ""));
        Parts { minus, term, name: &term[..at], operator, operand: &term[at + operator.len()..] }
    }

    /// `None` if the word is only a text.
    pub(crate) fn subject(&self) -> Option<Subject<'_>> {
        let Parts { term, name, operator, .. } = self.parts();
        let has_path =
            |root: &str| name.strip_prefix(root).is_some_and(|it| it.starts_with(['.', '[']));
        Some(match name {
            "key" => Subject::Data(Side::Key),
            "value" => Subject::Data(Side::Value),
            "time" => Subject::Time,
            _ if name == "$" || has_path("$") => Subject::Path(Side::Value, &term[1..]),
            // `key.pem` is a text.
            _ if has_path("key") && !operator.is_empty() => Subject::Path(Side::Key, &term[3..]),
            _ => Subject::Header(term.strip_prefix("header:")?),
        })
    }

    /// Whether only a space parts this word from the rest of its term.
    fn continues_with(&self, next: &Self) -> bool {
        let (own, other) = (self.parts(), next.parts());
        if own.operator.is_empty() {
            let is_operator =
                other.name.is_empty() && other.minus.is_empty() && next.quoted_at != Some(0);
            // `failed <html>` is two texts.
            let is_comparison = self.subject().is_some()
                || other.operand.chars().next().is_none_or(|it| it.is_ascii_digit());
            return is_operator && is_comparison;
        }
        // `key= header:a` asks for an empty key.
        let lacks_operand = own.operand.is_empty() && self.quoted_at != Some(self.text.len());
        lacks_operand && self.subject().is_some() && next.subject().is_none()
    }

    fn append(&mut self, next: &Self) {
        self.quoted_at = next.quoted_at.map(|at| self.text.len() + at).or(self.quoted_at);
        self.text.push_str(&next.text);
    }
}

/// Makes one word of `$.total > 100`.
pub(crate) fn joined(words: Vec<Word>) -> Vec<Word> {
    let (mut terms, mut words) = (Vec::<Word>::new(), words.into_iter());
    while let Some(word) = words.next() {
        let Some(term) = terms.last_mut().filter(|term| term.continues_with(&word)) else {
            terms.push(word);
            continue;
        };
        let has_operator = !term.parts().operator.is_empty();
        term.append(&word);
        // An operator between spaces takes any word as its operand.
        if !has_operator && word.parts().operand.is_empty() && word.quoted_at.is_none() {
            words.next().iter().for_each(|operand| term.append(operand));
        }
    }
    terms
}

/// Splits at spaces outside of quotation marks, and removes the marks. A JSON object or array stays as it is.
///
/// # Errors
/// A quotation mark is not closed.
pub fn words(text: &str) -> Result<Vec<Word>, String> {
    let mut words = Vec::new();
    let mut word = Word::default();
    let (mut is_quoted, mut has_word) = (false, false);
    let mut chars = text.chars();
    while let (rest, Some(char)) = (chars.as_str(), chars.next()) {
        // Elsewhere, a bracket belongs to a path.
        let is_operand = matches!(&*word.text, "" | "-") || word.text.ends_with(['=', '~']);
        match char {
            '{' | '['
                if !is_quoted
                    && is_operand
                    && let Some(json) = leading_json(rest) =>
            {
                word.text.push_str(json);
                (chars, has_word) = (rest[json.len()..].chars(), true);
            }
            '"' if is_quoted => is_quoted = false,
            '"' => (is_quoted, has_word, word.quoted_at) = (true, true, Some(word.text.len())),
            '\\' if is_quoted => word.text.extend(chars.next()),
            _ if char.is_whitespace() && !is_quoted => {
                if std::mem::take(&mut has_word) {
                    words.push(std::mem::take(&mut word));
                }
            }
            _ => {
                word.text.push(char);
                has_word = true;
            }
        }
    }
    if is_quoted {
        return Err("a quotation mark is not closed".to_owned());
    }
    words.extend(has_word.then_some(word));
    Ok(words)
}

/// The JSON object or array with which the text begins, if that is a whole word.
fn leading_json(text: &str) -> Option<&str> {
    let (mut depth, mut is_quoted, mut is_escaped) = (0_usize, false, false);
    let end = text.bytes().position(|byte| {
        match byte {
            _ if std::mem::take(&mut is_escaped) => {}
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b'{' | b'[' if !is_quoted => depth += 1,
            b'}' | b']' if !is_quoted => depth -= 1,
            _ => {}
        }
        depth == 0
    })?;
    let (json, rest) = text.split_at(end + 1);
    (rest.chars().next().is_none_or(char::is_whitespace) && kalda_json::is_valid(json))
        .then_some(json)
}
