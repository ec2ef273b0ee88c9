//! The CSV format of `--from-file` and `--export`: `topic,partition,offset` for one group,
//! `group,topic,partition,offset` for several. A spreadsheet may have saved the file again.

use kalda_model::TopicPartition;

use super::Plans;

/// The separators of tables. Where a comma is the decimal sign, spreadsheets use a semicolon.
const SEPARATORS: [char; 3] = [',', ';', '\t'];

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
    let mut plans = Plans::new();
    let mut is_first = true;
    for (number, line) in (1..).zip(text.lines()) {
        let is_blank = line.trim_matches([' ', ',', ';', '\t', '"']).is_empty();
        if is_blank || line.starts_with("sep=") {
            continue;
        }
        let cells = cells(line);
        let is_header = is_first
            && cells.iter().any(|cell| cell.eq_ignore_ascii_case("partition"))
            && cells.iter().all(|cell| cell.parse::<i64>().is_err());
        is_first = false;
        if is_header {
            continue;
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
                    "line {number} is neither topic,partition,offset nor group,topic,partition,offset: {line}"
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

/// The cells of a line. The separator is the first one that gives three or four cells.
fn cells(line: &str) -> Vec<String> {
    let mut all = SEPARATORS.map(|separator| split(line, separator)).into_iter();
    let fits = |cells: &Vec<String>| matches!(cells.len(), 3 | 4);
    all.find(fits).unwrap_or_else(|| split(line, SEPARATORS[0]))
}

/// Splits a line at a separator outside of quotes. A quote within quotes is doubled.
fn split(line: &str, separator: char) -> Vec<String> {
    let mut cells = vec![String::new()];
    let mut is_quoted = false;
    let mut chars = line.chars().peekable();
    while let Some(char) = chars.next() {
        let cell = cells.last_mut().expect("there is always one");
        match char {
            '"' if is_quoted && chars.next_if_eq(&'"').is_some() => cell.push('"'),
            '"' if is_quoted || cell.trim().is_empty() => is_quoted = !is_quoted,
            _ if char == separator && !is_quoted => cells.push(String::new()),
            _ => cell.push(char),
        }
    }
    // Spreadsheets add empty columns at the end.
    while cells.len() > 3 && cells.last().is_some_and(|cell| cell.trim().is_empty()) {
        cells.pop();
    }
    cells.iter().map(|cell| cell.trim().to_owned()).collect()
}

/// A whole number, also as `5.0`. With three decimals, the point may separate thousands.
fn whole(text: &str) -> Result<i64, &'static str> {
    if let Some(number) = text.parse().ok().or_else(|| exponential(text)) {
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

/// A number such as `1.50E+02`, if it has all digits of the original.
fn exponential(text: &str) -> Option<i64> {
    let (digits, exponent) = text.split_once(['E', 'e'])?;
    let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
    let exponent: usize = exponent.trim_start_matches('+').parse().ok()?;
    let (kept, dropped) = decimals.split_at_checked(exponent)?;
    let is_whole = dropped.bytes().all(|digit| digit == b'0');
    is_whole.then(|| format!("{whole}{kept}").parse().ok())?
}

/// Formats a file.
pub(super) fn render(plans: &Plans, shape: Shape) -> String {
    let mut text = String::new();
    for (group, plan) in plans {
        for (at, offset) in plan {
            let (topic, partition) = (&at.topic, at.partition);
            match shape {
                Shape::OneGroup => text.push_str(&format!("{topic},{partition},{offset}\n")),
                Shape::ManyGroups => {
                    text.push_str(&format!("{group},{topic},{partition},{offset}\n"));
                }
            }
        }
    }
    text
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
            "sep=;\nfoo;0;5\nfoo;1;2\n",
            "foo,0,5.0,,\nfoo,1,2.0,,\n,,,,\n",
            "foo,0E+00,5.00E+00\nfoo,1E+00,2.00E+00\n",
        ] {
            assert_eq!(parse(text, &group).as_ref(), Ok(&clean), "{text}");
        }
        let group = "a;b,c";
        let quoted = parse("\"a;b,c\",foo,0,1\n", &names(&["x", "y"])).unwrap();
        assert!(quoted.contains_key(group), "{quoted:?}");
    }

    #[test]
    fn invalid_lines_are_reported_with_their_number() {
        let group = names(&["g"]);
        assert_eq!(parse("foo,x,1", &group), Err("line 1: partition x is not a number".to_owned()));
        assert_eq!(parse("\nfoo,0,y", &group), Err("line 2: offset y is not a number".to_owned()));
        assert!(parse("foo,0", &group).unwrap_err().starts_with("line 1 is neither"));
        assert!(parse("foo,0,1", &names(&["a", "b"])).unwrap_err().contains("has no group"));
        for shortened in ["1.23457E+11", "1.000", "1.5"] {
            let error = parse(&format!("foo,0,{shortened}"), &group).unwrap_err();
            assert!(error.contains("was changed by a spreadsheet"), "{error}");
        }
        assert!(parse("foo,0,1\nfoo,0,2", &group).unwrap_err().contains("has two offsets"));
    }
}
