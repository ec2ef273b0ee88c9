//! The values of `sasl.jaas.config`: one login module with its options, as in
//! `org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";`
//!
//! Kafka loads the class that the text names, and three vulnerabilities came from that
//! (CVE-2023-25194, CVE-2025-27818, CVE-2025-27819). Here a class is only a name, and all names except
//! those of Kafka's own modules are refused.
//!
//! The same entries stand in the files of `-Djava.security.auth.login.config` ([`LoginFile`]).

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

mod file;

pub use file::{LOGIN_FILE, LoginFile};

/// A login module of Kafka.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LoginModule {
    /// `PlainLoginModule`
    Plain,
    /// `ScramLoginModule`
    Scram,
    /// `OAuthBearerLoginModule`
    OAuthBearer,
    /// `Krb5LoginModule`
    Kerberos,
}

const MODULES: &[(&str, LoginModule)] = &[
    ("org.apache.kafka.common.security.plain.PlainLoginModule", LoginModule::Plain),
    ("org.apache.kafka.common.security.scram.ScramLoginModule", LoginModule::Scram),
    (
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
        LoginModule::OAuthBearer,
    ),
    ("com.sun.security.auth.module.Krb5LoginModule", LoginModule::Kerberos),
];

const FLAGS: &[&str] = &["required", "requisite", "sufficient", "optional"];

/// The prefix of the options that define the users of a PLAIN listener.
const USER_PREFIX: &str = "user_";

/// One parsed entry. Its debug text contains no values, because they include passwords.
#[derive(Clone, PartialEq, Eq)]
pub struct JaasConfig {
    /// The login module.
    pub module: LoginModule,
    options: BTreeMap<String, String>,
}

/// Why a text is refused. The texts contain no option values.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidJaas {
    /// The class is not one of Kafka's login modules.
    #[error(
        "Login module {0} is not supported. Supported are PlainLoginModule, ScramLoginModule, OAuthBearerLoginModule and Krb5LoginModule with their full class names."
    )]
    UnknownModule(String),
    /// The text does not have the form of a JAAS entry.
    #[error("Invalid JAAS configuration: {0}")]
    Syntax(String),
}

impl JaasConfig {
    /// The value of an option.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// The names of all options.
    pub fn option_names(&self) -> impl Iterator<Item = &str> {
        self.options.keys().map(String::as_str)
    }

    /// The users and passwords of a PLAIN listener: the options `user_<name>="<password>"`.
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        let options = self.options.iter();
        options.filter_map(|(key, value)| Some((key.strip_prefix(USER_PREFIX)?, value.as_str())))
    }
}

impl fmt::Debug for JaasConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.options.keys().collect();
        f.debug_struct("JaasConfig").field("module", &self.module).field("options", &names).finish()
    }
}

/// The text that gives this entry again.
impl fmt::Display for JaasConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = MODULES.iter().find(|(_, module)| *module == self.module);
        write!(f, "{} required", class.map_or("", |(class, _)| class))?;
        for (name, value) in &self.options {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"");
            let value = value.replace('\n', "\\n").replace('\r', "\\r");
            write!(f, " \"{name}\"=\"{value}\"")?;
        }
        f.write_str(";")
    }
}

impl std::str::FromStr for JaasConfig {
    type Err = InvalidJaas;

    fn from_str(text: &str) -> Result<Self, InvalidJaas> {
        let mut words = Words { chars: text.chars().peekable(), has_sections: false };
        let class = words.expect("a login module")?;
        let entry = words.entry(class)?;
        if words.next()?.is_some() {
            return Err(syntax("only one login module is allowed"));
        }
        Self::try_from(entry)
    }
}

/// A login module whose class may be unknown.
#[derive(Clone)]
struct Entry {
    class: String,
    options: BTreeMap<String, String>,
}

impl TryFrom<Entry> for JaasConfig {
    type Error = InvalidJaas;

    fn try_from(Entry { class, options }: Entry) -> Result<Self, InvalidJaas> {
        let module = MODULES.iter().find(|(name, _)| *name == class);
        let (_, module) = module.ok_or(InvalidJaas::UnknownModule(class))?;
        Ok(Self { module: *module, options })
    }
}

fn syntax(problem: impl Into<String>) -> InvalidJaas {
    InvalidJaas::Syntax(problem.into())
}

enum Word {
    Text(String),
    Equals,
    End,
    /// `{`, in a file only.
    Open,
    /// `}`, in a file only.
    Close,
}

struct Words<'a> {
    chars: Peekable<Chars<'a>>,
    /// Whether braces separate words.
    has_sections: bool,
}

impl Words<'_> {
    /// The rest of an entry, after its class.
    fn entry(&mut self, class: String) -> Result<Entry, InvalidJaas> {
        let flag = self.expect("a control flag")?;
        if !FLAGS.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
            return Err(syntax(
                "the login module must be followed by required, requisite, sufficient or optional",
            ));
        }
        let mut options = BTreeMap::new();
        loop {
            match self.next()? {
                Some(Word::End) => return Ok(Entry { class, options }),
                Some(Word::Text(key)) => {
                    let Some(Word::Equals) = self.next()? else {
                        return Err(syntax("an option has no value"));
                    };
                    let value = self.expect("a value")?;
                    options.insert(key, value);
                }
                Some(Word::Equals) => return Err(syntax("an option has no name")),
                Some(Word::Open | Word::Close) | None => {
                    return Err(syntax("the semicolon at the end is missing"));
                }
            }
        }
    }

    fn expect(&mut self, what: &str) -> Result<String, InvalidJaas> {
        match self.next()? {
            Some(Word::Text(text)) => Ok(text),
            _ => Err(syntax(format!("{what} is missing"))),
        }
    }

    fn next(&mut self) -> Result<Option<Word>, InvalidJaas> {
        self.skip_blanks()?;
        let Some(first) = self.chars.next() else { return Ok(None) };
        let word = match first {
            ';' => Word::End,
            '=' => Word::Equals,
            '"' | '\'' => Word::Text(self.quoted(first)?),
            '{' if self.has_sections => Word::Open,
            '}' if self.has_sections => Word::Close,
            _ => {
                let has_sections = self.has_sections;
                let mut text = String::from(first);
                let ends = |char: char| {
                    let is_brace = has_sections && matches!(char, '{' | '}');
                    char.is_whitespace() || is_brace || matches!(char, ';' | '=' | '"' | '\'')
                };
                while let Some(char) = self.chars.next_if(|char| !ends(*char)) {
                    text.push(char);
                }
                Word::Text(text)
            }
        };
        Ok(Some(word))
    }

    /// The text up to the quotation mark. As in Java, it also ends with its line.
    fn quoted(&mut self, quote: char) -> Result<String, InvalidJaas> {
        let mut text = String::new();
        while let Some(char) = self.chars.next() {
            match char {
                '\\' => text.extend(self.escaped()),
                '\n' | '\r' => return Ok(text),
                _ if char == quote => return Ok(text),
                _ => text.push(char),
            }
        }
        Err(syntax("a quotation mark is not closed"))
    }

    /// The meaning of what follows a backslash, as in `java.io.StreamTokenizer`.
    fn escaped(&mut self) -> Option<char> {
        let first = self.chars.next()?;
        let Some(mut code) = first.to_digit(8) else {
            return Some(match first {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0b',
                _ => first,
            });
        };
        // Up to \377.
        for _ in 0..if first <= '3' { 2 } else { 1 } {
            let Some(digit) = self.chars.peek().and_then(|char| char.to_digit(8)) else { break };
            code = code * 8 + digit;
            self.chars.next();
        }
        char::from_u32(code)
    }

    /// Skips white space and comments.
    fn skip_blanks(&mut self) -> Result<(), InvalidJaas> {
        loop {
            while self.chars.next_if(|char| char.is_whitespace()).is_some() {}
            let mut ahead = self.chars.clone();
            match (ahead.next(), ahead.next()) {
                (Some('/'), Some('/')) => {
                    while self.chars.next_if(|char| *char != '\n').is_some() {}
                }
                (Some('/'), Some('*')) => {
                    let mut previous = ' ';
                    loop {
                        match ahead.next() {
                            Some('/') if previous == '*' => break,
                            Some(char) => previous = char,
                            None => {
                                return Err(syntax("a comment is not closed"));
                            }
                        }
                    }
                    self.chars = ahead;
                }
                _ => return Ok(()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

    fn error(text: &str) -> String {
        text.parse::<JaasConfig>().unwrap_err().to_string()
    }

    #[test]
    fn a_listener_of_kafkas_documentation_is_understood() {
        let text = format!(
            "{PLAIN} required \\\n username=\"admin\" password='a\\'b;c' // the node\n \
             user_admin=secret /* for\nclients */ user_alice = \"x=y\";"
        );
        let config: JaasConfig = text.replace("\\\n", "\n").parse().unwrap();
        assert_eq!(config.module, LoginModule::Plain);
        assert_eq!(config.option("username"), Some("admin"));
        assert_eq!(config.option("password"), Some("a'b;c"));
        assert_eq!(config.users().collect::<Vec<_>>(), [("admin", "secret"), ("alice", "x=y")]);
    }

    #[test]
    fn a_module_without_options_is_enough_for_scram() {
        let text = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
        assert_eq!(text.parse::<JaasConfig>().unwrap().module, LoginModule::Scram);
    }

    /// What `java.io.StreamTokenizer` of Java 17 returned.
    #[test]
    fn escapes_mean_the_same_as_in_java() {
        let table = [
            (r"a\b\f\v\a\t\n\rz", "a\x08\x0c\x0b\x07\t\n\rz"),
            (r"\\\q\'\x", "\\q'x"),
            (r"\101\60\7z", "A0\x07z"),
            (r"\377\477\08", "\u{ff}'7\u{0}8"),
        ];
        for (written, expected) in table {
            let config: JaasConfig =
                format!("{PLAIN} required password=\"{written}\";").parse().unwrap();
            assert_eq!(config.option("password"), Some(expected), "{written}");
            assert_eq!(config.to_string().parse(), Ok(config));
        }
    }

    /// CVE-2023-25194, CVE-2025-27818, CVE-2025-27819.
    #[test]
    fn only_kafkas_login_modules_are_accepted() {
        for class in ["com.sun.security.auth.module.JndiLoginModule", "LdapLoginModule"] {
            let text = format!("{class} required user.provider.url=\"ldap://example.com\";");
            assert!(error(&text).starts_with(&format!("Login module {class} is not supported")));
        }
    }

    #[test]
    fn errors_name_the_fault_and_no_values() {
        assert!(
            error(&format!("{PLAIN} required a=b")).contains("semicolon at the end is missing")
        );
        assert!(error(&format!("{PLAIN} required a=\"hidden;")).contains("is not closed"));
        assert!(error(&format!("{PLAIN} a=b;")).contains("must be followed by required"));
        assert!(error(&format!("{PLAIN} required hidden;")).contains("an option has no value"));
        assert!(error(&format!("{PLAIN} required; {PLAIN} required;")).contains("only one"));
        assert!(error("").contains("a login module is missing"));
        let config: JaasConfig = format!("{PLAIN} required password=hidden;").parse().unwrap();
        assert!(!format!("{config:?}").contains("hidden"));
    }
}
