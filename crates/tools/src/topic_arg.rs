//! `--topic T` and `--topic T:0,1`: whole topics or single partitions.

use crate::failure::Outcome;
use crate::options::{Grammar, Parsed};

/// A topic with its selected partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TopicArg {
    pub(crate) name: String,
    /// `None` means all partitions.
    pub(crate) partitions: Option<Vec<i32>>,
}

impl TopicArg {
    /// The values of an option. `grammar` is that of the tool.
    pub(crate) fn all(parsed: &Parsed, grammar: &Grammar, option: &str) -> Outcome<Vec<Self>> {
        let parse = |text| Self::parse(text).map_err(|message| grammar.usage(message));
        parsed.values(option).map(parse).collect()
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let Some((name, partitions)) = text.split_once(':') else {
            return Ok(Self { name: text.to_owned(), partitions: None });
        };
        if partitions.is_empty() || partitions.contains(':') {
            return Err(format!("Invalid topic arg '{text}', expected topic name and partitions"));
        }
        let number = |partition: &str| {
            partition.parse().map_err(|_| {
                format!("Invalid partition '{partition}' specified in topic arg '{text}''")
            })
        };
        let partitions = partitions.split(',').map(number).collect::<Result<_, String>>()?;
        Ok(Self { name: name.to_owned(), partitions: Some(partitions) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_follow_a_colon() {
        let all = TopicArg::parse("t").unwrap();
        assert_eq!(all, TopicArg { name: "t".to_owned(), partitions: None });
        assert_eq!(TopicArg::parse("t:0,2").unwrap().partitions, Some(vec![0, 2]));
        for text in ["t:", "t:0:1", "t:x", "t:0,"] {
            assert!(TopicArg::parse(text).is_err(), "{text}");
        }
    }
}
