//! `docs/apis.md` lists the APIs in the server's dispatch table. `cargo xtask apis` writes the
//! page, and the check compares it.

use std::fmt::Write as _;

use kalda_protocol::{ApiKey, for_each_api};

use crate::workspace::Source;

/// The page.
pub(crate) const PAGE: &str = "docs/apis.md";
/// The file with the dispatch table.
pub(crate) const DISPATCH: &str = "crates/server/src/requests/dispatch.rs";

const HEAD: &str = "\
# APIs

The APIs that a node lists in ApiVersions, on the listeners for clients and on those of the
controllers. Written by `cargo xtask apis` from `crates/server/src/requests/dispatch.rs:APIS` and checked by `cargo xtask tidy`. The
differences between versions are described at the beginning of each API's file in
`crates/protocol/src/messages/`.

Produce below version 3 and Fetch below version 4 carry message sets, the format of clients before Kafka 0.11. The broker
converts them.

As in Kafka, some requests depend on the configuration:

- DescribeAcls, CreateAcls and DeleteAcls return SECURITY_DISABLED without an authorizer.
- Requests for delegation tokens return DELEGATION_TOKEN_REQUEST_NOT_ALLOWED to clients that have not authenticated, and
  DELEGATION_TOKEN_AUTH_DISABLED without `delegation.token.secret.key`.

| Key | Name | Kalda | Kafka 4.4 | Listeners |
|---|---|---|---|---|
";

const TAIL: &str = "
## Fields that only Kalda has

Kalda adds no API key. Its own features use tagged fields, with tags from 10000 on, which Apache Kafka and its clients skip.
Their names begin with `kalda_` in `crates/protocol/src/messages/`.

| API | Request | Response |
|---|---|---|
| AllocateProducerIds | 10000, 10001: a range of producer ids to reserve | 10000: the number of reserved ids |
| AlterShareGroupOffsets | For each partition, 10000: the finished, waiting and failed records of a copied group | |
| AlterUserScramCredentials | 10000: SCRAM credentials from a backup | |
| BrokerHeartbeat | 10000, 10001: log directories that are short of space; 10002: loads for the balancer | |
| CreatePartitions | 10000: a step of a shrink | |
| DescribeCluster | 10000: a [call](../crates/extensions/src/calls/mod.rs) to one of Kalda's own features; 10001: the part of its result that the client needs | 10000: its result |
| DescribeLogDirs | 10000: asks which diskless objects are in use | 10000: these objects. For each partition, 10000 to 10002: tiered size, lag and error; 10010, 10011: diskless size and error |
| DescribeShareGroupOffsets | 10000: asks for the finished, waiting and failed records | For each partition, 10000: the start offset of a group that has acknowledged nothing; 10001: those records |
| ElectLeaders | 10000: leader epochs that a mirror raises | |
| Envelope | | 10000: the end of the metadata log |
| Fetch | 10000: a search, so that the leader leaves out batches without a match | |
| ListGroups | 10000: only this group | |
| ListPartitionReassignments | 10000: asks for the state of the balancer | 10000: that state |
| WriteTxnMarkers | 10000: batches to import with their offsets. For each marker, 10000: the time of the decision | 10000: the results of the imports |
";

/// The APIs of Kafka 4.4: key, first and last stable version (`validVersions` of its messages).
#[rustfmt::skip]
const KAFKA: &[(i16, i16, i16)] = &[
    (0, 3, 13), (1, 4, 18), (2, 1, 11), (3, 0, 13), (8, 2, 10), (9, 1, 10), (10, 0, 6), (11, 0, 9),
    (12, 0, 4), (13, 0, 5), (14, 0, 5), (15, 0, 6), (16, 0, 5), (17, 0, 1), (18, 0, 5), (19, 2, 7),
    (20, 1, 6), (21, 0, 2), (22, 0, 5), (23, 2, 4), (24, 0, 5), (25, 0, 4), (26, 0, 5), (27, 1, 2),
    (28, 0, 6), (29, 1, 3), (30, 1, 3), (31, 1, 3), (32, 1, 4), (33, 0, 2), (34, 1, 2), (35, 1, 5),
    (36, 0, 2), (37, 0, 3), (38, 1, 3), (39, 1, 2), (40, 1, 2), (41, 1, 3), (42, 0, 3), (43, 0, 2),
    (44, 0, 1), (45, 0, 1), (46, 0, 0), (47, 0, 0), (48, 0, 1), (49, 0, 1), (50, 0, 0), (51, 0, 0),
    (52, 0, 2), (53, 0, 1), (54, 0, 1), (55, 0, 2), (56, 2, 3), (57, 0, 2), (58, 0, 0), (59, 0, 1),
    (60, 0, 2), (61, 0, 0), (62, 0, 4), (63, 0, 2), (64, 0, 0), (65, 0, 0), (66, 0, 2), (67, 0, 0),
    (68, 0, 1), (69, 0, 1), (70, 0, 0), (71, 0, 0), (72, 0, 0), (73, 0, 0), (74, 0, 1), (75, 0, 0),
    (76, 1, 1), (77, 1, 1), (78, 1, 2), (79, 1, 2), (80, 0, 1), (81, 0, 0), (82, 0, 0), (83, 0, 0),
    (84, 0, 0), (85, 0, 1), (86, 0, 0), (87, 0, 1), (88, 0, 1), (89, 0, 1), (90, 0, 1), (91, 0, 0),
    (92, 0, 0), (93, 0, 0), (94, 0, 0),
];

/// Returns complaints about the page.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let text = |path: &str| {
        sources.iter().find(|source| source.path == path).map(|source| source.text.as_str())
    };
    let Some(dispatch) = text(DISPATCH) else { return vec![format!("{DISPATCH} is missing")] };
    match page(dispatch) {
        Err(problem) => vec![problem],
        Ok(page) if text(PAGE) == Some(page.as_str()) => Vec::new(),
        Ok(_) => vec![format!("{PAGE}: differs from {DISPATCH}; run `cargo xtask apis`")],
    }
}

/// The page for this dispatch table.
pub(crate) fn page(dispatch: &str) -> Result<String, String> {
    let mut rows = served(dispatch)?;
    rows.sort_unstable();
    let mut page = HEAD.to_owned();
    for (key, listeners) in rows {
        let (first, last) = key.versions();
        let last = key.latest_stable_version().unwrap_or(last);
        let number = key.value();
        let in_kafka = KAFKA.iter().find(|(other, ..)| *other == number);
        let in_kafka = in_kafka.map_or(String::new(), |(_, first, last)| format!("{first}–{last}"));
        let listeners = listeners.name();
        let _ = writeln!(page, "| {number} | {key} | {first}–{last} | {in_kafka} | {listeners} |");
    }
    page.push_str(TAIL);
    Ok(page)
}

/// The listeners that serve an API.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Listeners {
    Clients,
    Controllers,
    Both,
}

impl Listeners {
    fn of_row(row: &str) -> Self {
        if row.contains(".at_controllers()") {
            Self::Controllers
        } else if row.contains(".at_both()") {
            Self::Both
        } else {
            Self::Clients
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Clients => "clients",
            Self::Controllers => "controllers",
            Self::Both => "both",
        }
    }
}

/// Parses rows such as `Api::cold::<api::metadata::MetadataRequest>()` and `Api::hot::<…>(…)`. An
/// API that is served differently on the two kinds of listeners has two rows.
fn served(dispatch: &str) -> Result<Vec<(ApiKey, Listeners)>, String> {
    let mut rows: Vec<(ApiKey, Listeners)> = Vec::new();
    // A long row takes two lines.
    let dispatch = dispatch.replace(")\n        .at_", ").at_");
    for line in dispatch.lines().map(str::trim) {
        let Some(row) = line.strip_prefix("Api::cold::<").or(line.strip_prefix("Api::hot::<"))
        else {
            continue;
        };
        let request = row.split('>').next().and_then(|path| path.rsplit("::").next());
        let request = request.unwrap_or_default();
        let key = key_of(request).ok_or(format!("{DISPATCH}: unknown request {request:?}"))?;
        let listeners = Listeners::of_row(row);
        let is_twice = |(other, at): &(ApiKey, Listeners)| {
            let is_apart =
                *at != listeners && *at != Listeners::Both && listeners != Listeners::Both;
            *other == key && !is_apart
        };
        if rows.iter().any(is_twice) {
            return Err(format!("{DISPATCH}: {key} is in the table twice"));
        }
        rows.push((key, listeners));
    }
    if rows.is_empty() {
        return Err(format!("{DISPATCH}: there is no table of APIs"));
    }
    Ok(rows)
}

macro_rules! define_key_of {
    ($(($name:ident, $key:literal, $module:ident, $request:ident, $response:ident),)*) => {
        fn key_of(request: &str) -> Option<ApiKey> {
            match request {
                $(stringify!($request) => Some(ApiKey::$name),)*
                _ => None,
            }
        }
    };
}
for_each_api!(define_key_of);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_lists_the_rows_in_the_order_of_the_keys() {
        let dispatch = "
    Api::cold::<api::metadata::MetadataRequest>()
        .at_both(),
    Api::hot::<api::produce::ProduceRequest>(Handler::Produce),
";
        let page = page(dispatch).expect("the rows are known");
        let table = page.strip_suffix(TAIL).expect("the fields of Kalda follow the table");
        let rows: Vec<&str> = table.lines().skip_while(|line| !line.starts_with("|---")).collect();
        let expected =
            ["| 0 | Produce | 0–13 | 3–13 | clients |", "| 3 | Metadata | 0–13 | 0–13 | both |"];
        assert_eq!(rows[1..], expected);
    }

    #[test]
    fn unknown_and_duplicate_rows_are_errors() {
        assert!(page("Api::cold::<api::x::NoRequest>(),").is_err());
        let row = "Api::cold::<api::metadata::MetadataRequest>(),\n";
        assert!(page(&row.repeat(2)).is_err());
        assert!(page(&format!("{row}{}", row.replace("()", "().at_both()"))).is_err());
        assert!(page(&format!("{row}{}", row.replace("()", "().at_controllers()"))).is_ok());
        assert!(page("").is_err());
    }
}
