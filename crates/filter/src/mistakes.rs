//! Finds terms that parse, but were probably meant otherwise. They would match nothing, or everything if negated.

use kalda_schemas::Side;

use crate::Word;
use crate::query::Purpose;
use crate::words::{Parts, Subject};

/// Operators of other languages, with the nearest one here.
const FOREIGN: [(&str, &str); 6] =
    [("===", "="), ("!==", "!="), ("<>", "!="), ("=>", ">="), ("=<", "<="), ("=~", "~")];

/// # Errors
/// The first such term, with the right spelling.
pub(crate) fn check(words: &[Word], purpose: Purpose) -> Result<(), String> {
    for (at, word) in words.iter().enumerate() {
        let advice = of_connective(word, words.get(at + 1)).or_else(|| match word.subject() {
            Some(subject) => of_term(word, subject, purpose)
                .or_else(|| of_number(word).filter(|_| purpose == Purpose::Search)),
            None => of_text(word),
        });
        if let Some(advice) = advice {
            return Err(format!("{} is unclear. {advice}", word.text));
        }
    }
    Ok(())
}

/// A comma makes a number a text, and it can separate thousands or decimals.
fn of_number(word: &Word) -> Option<String> {
    let Parts { operator, operand, .. } = word.parts();
    let is_number = operand.contains(',')
        && operand
            .trim_start_matches('-')
            .chars()
            .all(|it| it.is_ascii_digit() || ",.".contains(it));
    (operator.starts_with(['<', '>']) && is_number && word.quoted_at.is_none())
        .then(|| "Write the number without commas, and with a point for decimals".to_owned())
}

fn of_connective(word: &Word, next: Option<&Word>) -> Option<String> {
    let (text, next) = (word.text.as_str(), next.filter(|_| word.quoted_at.is_none())?);
    let is_logic = next.subject().is_some() && !next.parts().operator.is_empty()
        || matches!(text, "AND" | "OR" | "&&" | "||");
    let advice = match text.to_lowercase().as_str() {
        _ if !is_logic => return None,
        "and" | "&&" => "Leave it out, because a record must match all terms".to_owned(),
        "or" | "||" => {
            "A record must match all terms, so give each alternative on its own".to_owned()
        }
        "not" | "!" | "-" => format!("Write -{}", next.text),
        _ => return None,
    };
    Some(format!("{advice}. For a part of the text, write value~{text}"))
}

/// A word that looks like a comparison.
fn of_text(word: &Word) -> Option<String> {
    let Parts { minus, term, name, operator, operand } = word.parts();
    let field = name.trim_start_matches(['$', '.']);
    let is_field = field.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && field.chars().all(|it| it.is_alphanumeric() || "_.[*]".contains(it));
    // Base64 ends with `=`.
    let has_operand = operand.contains(|it| it != '=');
    let is_quoted = word.quoted_at.is_some_and(|at| at <= minus.len());
    let meant = match field.strip_prefix("headers.").or(field.strip_prefix("header.")) {
        _ if !is_field || !has_operand || is_quoted => return None,
        Some(header) => format!("header:{header}{operator}{operand} for a header"),
        None if field == "timestamp" => format!("time{operator}{operand} for the record's time"),
        None => {
            let path = field.strip_prefix("value.").unwrap_or(field);
            format!("$.{path}{operator}{operand} for a field of the value")
        }
    };
    Some(format!("Write {minus}{meant}, or {minus}value~\"{term}\" for a part of the text"))
}

fn of_term(word: &Word, subject: Subject<'_>, purpose: Purpose) -> Option<String> {
    let Parts { minus, term, name, operator, operand } = word.parts();
    let (rest, is_search) = (&term[name.len()..], purpose == Purpose::Search);
    // Where the operand has a quotation mark.
    let quoted_at = word.quoted_at.and_then(|at| at.checked_sub(word.text.len() - operand.len()));
    let in_apostrophes = operand.strip_prefix('\'').and_then(|it| it.strip_suffix('\''));
    let is_path = matches!(subject, Subject::Path(..));
    let foreign = FOREIGN.iter().find(|(sign, _)| is_path && rest.starts_with(sign));
    let write = |rest: &str| format!("Write {minus}{name}{rest}");
    Some(match (subject, operator) {
        (Subject::Data(Side::Key), "") if is_search => {
            format!("Write {minus}key^=\"\" for any key, or {minus}value~key for the word")
        }
        (Subject::Path(_, ""), "") => {
            format!("Write {minus}$.NAME for a field, or {minus}value~$ for the sign")
        }
        (Subject::Path(..), "^=") => {
            format!("{}. A path has no operator for a beginning", write(&format!("~{operand}")))
        }
        (Subject::Header(_), "<" | "<=" | ">" | ">=") => {
            format!("{}. A header is compared as a text", write(&format!("={operand}")))
        }
        (Subject::Header(_), "~") if !is_search => {
            format!(
                "{} or {minus}{name}^={operand}. A view compares headers exactly",
                write(&format!("={operand}"))
            )
        }
        _ if operator.is_empty() || quoted_at == Some(0) => return None,
        _ if operand.is_empty() => {
            format!("Add what it compares with, or write {minus}{term}\"\" for an empty text")
        }
        _ if let Some((sign, own)) = foreign => write(&format!("{own}{}", &rest[sign.len()..])),
        (Subject::Data(_) | Subject::Header(_), "==") => write(&format!("={operand}")),
        _ if in_apostrophes.is_some_and(|text| text.starts_with(['{', '['])) => {
            "Write JSON without apostrophes".to_owned()
        }
        _ if let Some(text) = in_apostrophes => write(&format!("{operator}\"{text}\"")),
        // Only valid JSON keeps its quotation marks.
        _ if quoted_at.is_some() && operand.starts_with(['{', '[']) => {
            "Correct its JSON, or put a text in quotation marks".to_owned()
        }
        _ => return None,
    })
}
