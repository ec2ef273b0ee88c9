//! The terms of a filter or a search.

/// Splits at spaces outside of quotation marks, and removes the marks.
///
/// # Errors
/// A quotation mark is not closed.
pub fn words(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let (mut is_quoted, mut has_word) = (false, false);
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            '"' => (is_quoted, has_word) = (!is_quoted, true),
            '\\' if is_quoted => word.extend(chars.next()),
            _ if char.is_whitespace() && !is_quoted => {
                if std::mem::take(&mut has_word) {
                    words.push(std::mem::take(&mut word));
                }
            }
            _ => {
                word.push(char);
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
