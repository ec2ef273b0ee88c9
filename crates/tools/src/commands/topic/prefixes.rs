//! `kalda topic list --by-prefix`: which team or application fills the disks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::TopicDescription;
use kalda_inspect::usage::Survey;

use crate::commands::Request;
use crate::commands::restore::INCOMPLETE;
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::complain;
use crate::table::{cells, print_table};

/// The topics of one prefix. A sum with an unknown part is unknown.
struct Sum {
    topics: usize,
    partitions: usize,
    /// The bytes on the leaders, and on all replicas.
    sizes: Option<[u64; 2]>,
    rates: Option<[f64; 2]>,
}

pub(super) fn print(request: &Request, topics: &[TopicDescription], survey: &Survey) -> Outcome {
    let words = request.parsed.number("words")?.unwrap_or(1);
    if words == 0 {
        return Err(Failure::usage("--words must be at least 1."));
    }
    let (mut sums, mut unknown) = (BTreeMap::new(), BTreeSet::new());
    for topic in topics {
        let usage = survey.of(topic);
        let none = Sum { topics: 0, partitions: 0, sizes: Some([0; 2]), rates: Some([0.0; 2]) };
        let sum = sums.entry(prefix(&topic.name, words)).or_insert(none);
        let copies = topic
            .partitions
            .iter()
            .filter_map(|it| Some(usage.sizes.get(&it.index)? * it.replicas.len() as u64));
        let (size, on_disks) =
            (if usage.is_view { Some(0) } else { usage.size }, copies.sum::<u64>());
        sum.topics += 1;
        sum.partitions += topic.partitions.len();
        sum.sizes = sum.sizes.zip(size).map(|(sizes, size)| [sizes[0] + size, sizes[1] + on_disks]);
        sum.rates = sum
            .rates
            .zip(usage.rates)
            .map(|(rates, more)| [rates[0] + more[0], rates[1] + more[1]]);
        unknown.extend(usage.unknown);
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, sum)| Reverse(sum.sizes.map(|sizes| sizes[1])));
    let rows = sums.into_iter().map(|(prefix, sum)| {
        let [size, on_disks] = [0, 1].map(|at| sum.sizes.map(|sizes| sizes[at]));
        let [written, read] = [0, 1].map(|at| sum.rates.map(|rates| rates[at].round() as u64));
        cells![prefix, sum.topics, sum.partitions, size, on_disks, written, read]
    });
    let header = [
        "PREFIX",
        "TOPICS",
        "PARTITIONS",
        "SIZE",
        "WITH-REPLICAS",
        "WRITTEN-PER-SECOND",
        "READ-PER-SECOND",
    ];
    print_table(Format::of(&request.parsed)?, &header, &Vec::from_iter(rows))?;
    unknown.iter().for_each(|why| complain!("{why}"));
    if unknown.is_empty() { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
}

/// The first words of a name. Separators at its beginning belong to the first word.
fn prefix(name: &str, words: usize) -> &str {
    let is_separator = |letter: &u8| b".-_".contains(letter);
    let pairs = name.as_bytes().array_windows().enumerate();
    let mut ends = pairs.filter(|(_, [letter, next])| !is_separator(letter) && is_separator(next));
    ends.nth(words - 1).map_or(name, |(last, _)| &name[..=last])
}

#[cfg(test)]
mod tests {
    use super::prefix;

    #[test]
    fn a_prefix_ends_before_a_separator() {
        let names = ["shop.orders-eu", "shop", "__consumer_offsets", "a--b.c", "-"];
        assert_eq!(names.map(|name| prefix(name, 1)), ["shop", "shop", "__consumer", "a", "-"]);
        assert_eq!(
            names.map(|name| prefix(name, 2)),
            ["shop.orders", "shop", "__consumer_offsets", "a--b", "-"]
        );
    }
}
