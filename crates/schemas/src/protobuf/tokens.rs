//! The words, texts and signs of a `.proto` file.

use crate::{json, limits};

/// A position in a file.
pub(super) struct Tokens<'a> {
    all: &'a str,
    /// The next token; empty at the end.
    pub(super) next: &'a str,
    /// What follows it.
    rest: &'a str,
    /// The number of names and values so far.
    words: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(all: &'a str) -> Self {
        let (next, rest) = split(all);
        Self { all, next, rest, words: 0 }
    }

    pub(super) fn take(&mut self) -> &'a str {
        let taken = self.next;
        (self.next, self.rest) = split(self.rest);
        taken
    }

    /// The token after the next one.
    pub(super) fn second(&self) -> &'a str {
        split(self.rest).0
    }

    /// Takes the next token if it is this one.
    pub(super) fn skip(&mut self, token: &str) -> bool {
        self.next == token && !self.take().is_empty()
    }

    pub(super) fn expect(&mut self, token: &str) -> Result<(), String> {
        if self.skip(token) { Ok(()) } else { Err(self.expected(&format!("`{token}`"))) }
    }

    pub(super) fn expected(&self, wanted: &str) -> String {
        let line = 1 + self.all[..self.all.len() - self.rest.len()].matches('\n').count();
        match json::shortened(self.next) {
            "" => format!("line {line}: expected {wanted}, found the end"),
            found => format!("line {line}: expected {wanted}, found `{found}`"),
        }
    }

    /// A field has a few names and values. The linker counts exactly; this ends a flood early.
    pub(super) fn count(&mut self) -> Result<(), String> {
        self.words += 1;
        limits::check_parts(self.words / 2)
    }

    pub(super) fn name(&mut self) -> Result<String, String> {
        limits::check_name(self.next)?;
        self.count()?;
        match self.next.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_') {
            true => Ok(self.take().to_owned()),
            false => Err(self.expected("a name")),
        }
    }

    /// Names with dots between them, and perhaps one in front.
    pub(super) fn path(&mut self) -> Result<String, String> {
        let mut path = if self.next == "." { String::new() } else { self.name()? };
        while self.skip(".") {
            path = path + "." + &self.name()?;
        }
        limits::check_name(&path)?;
        Ok(path)
    }

    pub(super) fn number(&mut self) -> Result<i32, String> {
        let sign = if self.skip("-") { -1 } else { 1 };
        let number = integer(self.next).and_then(|it| i32::try_from(sign * it).ok());
        let number = number.ok_or_else(|| self.expected("a number of 32 bits"))?;
        self.take();
        Ok(number)
    }

    pub(super) fn is_text(&self) -> bool {
        self.next.len() > 1 && self.next.starts_with(['"', '\''])
    }

    /// Neighbouring texts are one.
    pub(super) fn bytes(&mut self) -> Result<Vec<u8>, String> {
        if !self.is_text() {
            return Err(self.expected("a text"));
        }
        let mut bytes = Vec::new();
        while self.is_text() {
            let token = self.take();
            bytes.extend(unescape(&token[1..token.len() - 1]));
        }
        Ok(bytes)
    }

    pub(super) fn text(&mut self) -> Result<String, String> {
        Ok(String::from_utf8_lossy(&self.bytes()?).into_owned())
    }
}

/// The first token and the rest. A text or a comment without an end is a sign that no rule accepts.
fn split(mut text: &str) -> (&str, &str) {
    loop {
        text = text.trim_start();
        if text.starts_with("//") {
            text = text.split_once(['\n', '\r']).map_or("", |(_, rest)| rest);
        } else if let Some((_, rest)) = text.strip_prefix("/*").and_then(|it| it.split_once("*/")) {
            text = rest;
        } else {
            break;
        }
    }
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
    let len = match text.as_bytes() {
        [quote @ (b'"' | b'\''), rest @ ..] => {
            let mut is_escaped = false;
            let end = rest.iter().position(|byte| {
                let ends = byte == quote && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                ends
            });
            Some(end.map_or(1, |end| end + 2))
        }
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let mut last = ' ';
            text.find(|it| {
                let is_exponent =
                    matches!((std::mem::replace(&mut last, it), it), ('e' | 'E', '+' | '-'));
                !(is_word(it) || it == '.' || is_exponent)
            })
        }
        _ if text.starts_with(is_word) => text.find(|it| !is_word(it)),
        _ => text.chars().next().map(char::len_utf8),
    };
    text.split_at(len.unwrap_or(text.len()))
}

/// A decimal, hexadecimal or octal number.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let number = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    Some(sign * i128::from(number.ok()?))
}

/// The letters of escapes, and their bytes.
const ESCAPES: [(u8, u8); 10] = [
    (b'a', 7),
    (b'b', 8),
    (b't', 9),
    (b'n', 10),
    (b'v', 11),
    (b'f', 12),
    (b'r', 13),
    (b'"', b'"'),
    (b'\'', b'\''),
    (b'\\', b'\\'),
];

pub(super) fn unescape(text: &str) -> Vec<u8> {
    let (mut out, mut rest) = (Vec::new(), text.as_bytes());
    while let Some(&first) = rest.split_off_first() {
        let (skipped, radix, digits_max) = match (first, rest.first()) {
            (b'\\', Some(b'0'..=b'7')) => (0, 8, 3),
            (b'\\', Some(b'x' | b'X')) => (1, 16, 2),
            (b'\\', Some(b'u')) => (1, 16, 4),
            (b'\\', Some(b'U')) => (1, 16, 8),
            (b'\\', Some(&letter)) => {
                out.push(ESCAPES.iter().find(|it| it.0 == letter).map_or(letter, |it| it.1));
                rest = &rest[1..];
                continue;
            }
            _ => {
                out.push(first);
                continue;
            }
        };
        let digits =
            rest[skipped..].iter().take(digits_max).map_while(|it| char::from(*it).to_digit(radix));
        let (count, code) =
            digits.fold((0, 0), |(count, code), digit| (count + 1, code * radix + digit));
        rest = &rest[skipped + count..];
        match digits_max {
            ..4 => out.push(code as u8),
            _ => out.extend(
                char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER).to_string().bytes(),
            ),
        }
    }
    out
}

pub(super) fn escape(bytes: &[u8]) -> String {
    let mut out = String::new();
    for chunk in bytes.utf8_chunks() {
        for it in chunk.valid().chars() {
            match ESCAPES.iter().find(|(_, byte)| char::from(*byte) == it) {
                Some((letter, _)) => out.extend(['\\', char::from(*letter)]),
                None if it.is_ascii_control() => out += &format!("\\{:03o}", u32::from(it)),
                None => out.push(it),
            }
        }
        out.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    out
}
