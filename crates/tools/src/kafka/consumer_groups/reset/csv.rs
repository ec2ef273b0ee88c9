//! The CSV format of `--from-file` and `--export`: `topic,partition,offset` for one group,
//! `group,topic,partition,offset` for several. A spreadsheet may have saved the file again.

use kalda_model::TopicPartition;

use super::Plans;
use crate::csv_file::{CsvFile, unshortened};

/// The columns, in Kafka's order.
const NAMES: [&str; 4] = ["group", "topic", "partition", "offset"];

/// The columns of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shape {
    OneGroup,
    ManyGroups,
}

impl Shape {
    pub(super) fn for_groups(count: usize) -> Self {
        if count == 1 { Self::OneGroup } else { Self::ManyGroups }
    }
}

/// Parses a file. Lines without a group belong to the only group of the call.
pub(super) fn parse(text: &str, groups: &[String]) -> Result<Plans, String> {
    let mut rows = Vec::new();
    let file = CsvFile::open(text.as_bytes(), 1).map_err(|error| error.to_string())?;
    // A row ends with two numbers, and only the name of a group can contain another separator.
    let separator = file.separators.last().copied().unwrap_or(b',');
    let read = file.read(separator, |number, cells| {
        rows.push((
            number,
            cells.map(|it| Vec::from_iter(it.iter().map(|it| it.trim().to_owned()))),
        ));
        true
    });
    read.map_err(|error| error.to_string())?;
    let (mut plans, mut order) = (Plans::new(), None);
    for (index, (number, cells)) in rows.into_iter().enumerate() {
        let mut cells = cells.map_err(|why| format!("line {number}: {why}"))?;
        // Spreadsheets add empty columns at the end.
        while cells.len() > 3 && cells.pop_if(|cell| cell.is_empty()).is_some() {}
        let is_header = index == 0
            && cells.iter().all(|cell| cell.parse::<i64>().is_err())
            && cells.iter().any(|cell| NAMES[2..].iter().any(|it| cell.eq_ignore_ascii_case(it)));
        if is_header {
            order = Some(positions(&cells).map_err(|why| format!("line {number}: {why}"))?);
            continue;
        }
        if let Some(order) = &order {
            let named = order.iter().map(|at| cells.get(*at).cloned()).collect::<Option<_>>();
            cells = named.ok_or_else(|| format!("line {number} lacks one of the named columns"))?;
        }
        let (group, topic, partition, offset) = match (cells.as_slice(), groups) {
            ([topic, partition, offset], [group]) => (group, topic, partition, offset),
            ([group, topic, partition, offset], _) => (group, topic, partition, offset),
            ([_, _, _], _) => {
                return Err(format!(
                    "line {number} has no group: with several groups, each line must be group,topic,partition,offset"
                ));
            }
            _ => {
                return Err(format!(
                    "line {number} is neither topic,partition,offset nor group,topic,partition,offset: {}",
                    cells.join(",")
                ));
            }
        };
        let partition = whole(partition)
            .and_then(|value| i32::try_from(value).map_err(|_| "is too large"))
            .map_err(|why| format!("line {number}: partition {partition} {why}"))?;
        let offset =
            whole(offset).map_err(|why| format!("line {number}: offset {offset} {why}"))?;
        let at = TopicPartition::new(topic.as_str(), partition);
        let before = plans.entry(group.clone()).or_default().insert(at.clone(), offset);
        if let Some(before) = before.filter(|before| *before != offset) {
            return Err(format!("line {number}: {at} has two offsets, {before} and {offset}"));
        }
    }
    Ok(plans)
}

/// Where a row of names has the columns of [`NAMES`].
fn positions(names: &[String]) -> Result<Vec<usize>, String> {
    let mut order = Vec::new();
    for wanted in NAMES {
        // `NEW-OFFSET` and `group_id` count too.
        let has_name = |at: &usize| names[*at].to_lowercase().contains(wanted);
        match Vec::from_iter((0..names.len()).filter(has_name))[..] {
            [at] if !order.contains(&at) => order.push(at),
            // A further column could be the group under another name.
            [] if wanted == "group" && names.len() == 3 => {}
            _ => {
                return Err(format!(
                    "one column each must be group, topic, partition and offset, not {}. A file for one group can have only the last three",
                    names.join(", ")
                ));
            }
        }
    }
    Ok(order)
}

/// A whole number, also as `5.0`. With three decimals, the point may separate thousands.
fn whole(text: &str) -> Result<i64, &'static str> {
    if let Some(number) = text.parse().ok().or_else(|| unshortened(text)) {
        return Ok(number);
    }
    let (number, decimals) = text.split_once('.').unwrap_or((text, "x"));
    let is_whole = !decimals.is_empty() && decimals.bytes().all(|digit| digit == b'0');
    if is_whole && decimals.len() != 3 {
        return number.parse().map_err(|_| "is not a number");
    }
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() => {
            Err("was changed by a spreadsheet: format the column as a number without decimals")
        }
        _ => Err("is not a number"),
    }
}

/// Formats a file.
pub(super) fn render(plans: &Plans, shape: Shape) -> String {
    let mut writer = csv::Writer::from_writer(Vec::new());
    for (group, plan) in plans {
        for (at, offset) in plan {
            let cells = [group, &*at.topic, &at.partition.to_string(), &offset.to_string()];
            let skipped = usize::from(shape == Shape::OneGroup);
            writer.write_record(&cells[skipped..]).expect("all rows are equally long");
        }
    }
    String::from_utf8_lossy(&writer.into_inner().expect("a vector takes all")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(groups: &[&str]) -> Vec<String> {
        groups.iter().map(|group| (*group).to_owned()).collect()
    }

    #[test]
    fn csv_files_round_trip() {
        let one = "foo,0,1\nfoo,1,2\n";
        let plans = parse(one, &names(&["g"])).unwrap();
        assert_eq!(render(&plans, Shape::for_groups(1)), one);
        let many = "a,foo,0,1\nb,bar,0,2\n";
        let plans = parse(many, &names(&["a", "b"])).unwrap();
        assert_eq!(render(&plans, Shape::for_groups(2)), many);
        // A file with several groups also works for one of them.
        assert_eq!(parse(many, &names(&["a"])).unwrap(), plans);
    }

    #[test]
    fn files_that_a_spreadsheet_saved_are_the_same() {
        let group = names(&["g"]);
        let clean = parse("foo,0,5\nfoo,1,2\n", &group).unwrap();
        for text in [
            "foo;0;5\nfoo;1;2\n",
            "foo\t0\t5\nfoo\t1\t2\n",
            "\"foo\",\"0\",\"5\"\n\"foo\",\"1\",\"2\"\n",
            "topic;partition;offset\nfoo;0;5\nfoo;1;2\n",
            "Topic,NEW-OFFSET,partition\nfoo,5,0\nfoo,2,1\n",
            "offset,partition,topic,group,note\n5,0,foo,g,a\n2,1,foo,g,\n",
            "sep=;\nfoo;0;5\nfoo;1;2\n",
            "foo,0,5.0,,\nfoo,1,2.0,,\n,,,,\n",
            "foo,0E+00,5.00E+00\nfoo,1E+00,2.00E+00\n",
        ] {
            assert_eq!(parse(text, &group).as_ref(), Ok(&clean), "{text}");
        }
        assert!(parse("a;b;c;d;e,foo,0,1\n", &group).unwrap().contains_key("a;b;c;d;e"));
        let group = "a;b,c";
        let quoted = parse("\"a;b,c\",foo,0,1\n", &names(&["x", "y"])).unwrap();
        assert!(quoted.contains_key(group), "{quoted:?}");
        assert_eq!(render(&quoted, Shape::ManyGroups), "\"a;b,c\",foo,0,1\n");
    }

    #[test]
    fn invalid_lines_are_reported_with_their_number() {
        let group = names(&["g"]);
        assert_eq!(parse("foo,x,1", &group), Err("line 1: partition x is not a number".to_owned()));
        assert_eq!(parse("\nfoo,0,y", &group), Err("line 2: offset y is not a number".to_owned()));
        assert!(parse("topic,partition,lag\nfoo,0,1", &group).unwrap_err().contains("not topic,"));
        assert!(parse("foo,0", &group).unwrap_err().starts_with("line 1 is neither"));
        assert!(parse("foo,0,1", &names(&["a", "b"])).unwrap_err().contains("has no group"));
        for shortened in ["1.23457E+11", "1.000", "1.5"] {
            let error = parse(&format!("foo,0,{shortened}"), &group).unwrap_err();
            assert!(error.contains("was changed by a spreadsheet"), "{error}");
        }
        assert!(parse("foo,0,1\nfoo,0,2", &group).unwrap_err().contains("has two offsets"));
    }
}
