//! `--delete` and `--delete-offsets`.

use std::collections::BTreeMap;

use kalda_client::admin::{GroupListing, TopicRef};
use kalda_client::{Admin, Error};
use kalda_model::TopicPartition;
use kalda_protocol::ErrorCode;

use super::{GroupTool, print_error};
use crate::columns::{row, width};
use crate::failure::{Blame, Failure, Outcome};
use crate::output::{Output, print_line};
use crate::topic_arg::TopicArg;

/// The result for each deleted item.
type Results<K> = Vec<(K, Option<Error>)>;

/// Deletes groups and prints the results. Refuses groups that are not in `known`, because the broker
/// deletes groups of every type.
pub(crate) async fn groups(
    admin: &Admin,
    groups: &[String],
    tool: &GroupTool,
    known: Option<&[GroupListing]>,
) -> Outcome {
    let mut results = Results::new();
    for group in groups {
        let error = match known.and_then(|known| refusal(group, known, tool.kind)) {
            None => admin.delete_group(group).await.err(),
            refused => refused,
        };
        results.push((group.clone(), error));
    }
    let (text, blame) = groups_text(&results, tool.kind);
    print_line(&text)?;
    blame.map_or(Ok(()), |blame| Err(Failure::Reported(blame)))
}

/// Why a group cannot be deleted, in the words of Kafka's tool for this type.
fn refusal(group: &str, known: &[GroupListing], kind: &str) -> Option<Error> {
    let found = known.iter().find(|known| known.group_id == group);
    match (found, kind) {
        (None, "streams") => Some(Error::InvalidArgument(format!(
            "Group '{group}' does not exist or is not a streams group."
        ))),
        (None, _) => Some(Error::Api {
            code: ErrorCode::GroupIdNotFound,
            message: format!("Group '{group}' is not a {kind} group."),
        }),
        (Some(found), _) if ["", "Empty", "Dead"].contains(&found.state.as_str()) => None,
        (Some(_), _) => Some(Error::Api {
            code: ErrorCode::NonEmptyGroup,
            message: format!(
                "{}{} group '{group}' is not EMPTY.",
                kind[..1].to_uppercase(),
                &kind[1..]
            ),
        }),
    }
}

fn groups_text(results: &Results<String>, kind: &str) -> (String, Option<Blame>) {
    let deleted: Vec<String> = results
        .iter()
        .filter(|(_, error)| error.is_none())
        .map(|(group, _)| format!("'{group}'"))
        .collect();
    let deleted = deleted.join(", ");
    let mut blame = None;
    let mut text = format!("\nError: Deletion of some {kind} groups failed:");
    for (group, error) in results {
        if let Some(error) = error {
            blame = Some(Blame::of(error));
            let name = error.exception_name();
            text.push_str(&format!(
                "\n* Group '{group}' could not be deleted due to: {name}: {error}"
            ));
        }
    }
    if blame.is_none() {
        let text = format!("Deletion of requested {kind} groups ({deleted}) was successful.");
        return (text, None);
    }
    if !deleted.is_empty() {
        let line = format!("\n\nThese {kind} groups were deleted successfully: {deleted}");
        text.push_str(&line);
    }
    (text, blame)
}

/// Deletes the group's offsets for these topics, and prints the result for each partition.
pub(crate) async fn offsets(
    admin: &Admin,
    output: &mut Output,
    group: &str,
    topics: &[TopicArg],
) -> Outcome {
    let mut results: BTreeMap<(String, i32), Option<Error>> = BTreeMap::new();
    let mut partitions = Vec::new();
    for topic in topics {
        match &topic.partitions {
            Some(chosen) => partitions.extend(
                chosen.iter().map(|index| TopicPartition::new(topic.name.as_str(), *index)),
            ),
            None => {
                let by_name = TopicRef::Name(topic.name.clone());
                match admin.describe_topic(&by_name, i32::from(i16::MAX)).await {
                    Ok(found) => partitions.extend((0..found.partitions.len()).map(|index| {
                        let index = i32::try_from(index).unwrap_or(i32::MAX);
                        TopicPartition::new(topic.name.as_str(), index)
                    })),
                    Err(Error::InvalidArgument(_)) => {
                        let error = Error::from(ErrorCode::UnknownTopicOrPartition);
                        results.insert((topic.name.clone(), -1), Some(error));
                    }
                    Err(error) => drop(results.insert((topic.name.clone(), -1), Some(error))),
                }
            }
        }
    }
    let deleted = if partitions.is_empty() {
        Ok(BTreeMap::new())
    } else {
        admin.delete_group_offsets(group, &partitions).await
    };
    let overall = deleted.as_ref().err().cloned();
    let mut outcomes = deleted.unwrap_or_default();
    for partition in partitions {
        let error = match (&overall, outcomes.remove(&partition)) {
            (Some(error), _) => Some(error.clone()),
            (None, Some(Ok(()))) => None,
            (None, Some(Err(error))) => Some(error),
            (None, None) => Some(Error::from(ErrorCode::UnknownServerError)),
        };
        results.insert((partition.topic.to_string(), partition.partition), error);
    }
    let first = overall.as_ref().or_else(|| results.values().flatten().next());
    // As in Kafka, a missing topic is only shown in the table.
    let refused = results.iter().filter(|((_, partition), _)| *partition >= 0);
    let refused =
        overall.as_ref().or_else(|| refused.filter_map(|(_, error)| error.as_ref()).next());
    match headline(group, overall.as_ref(), refused) {
        Ok(line) => print_line(&line)?,
        Err(line) => print_error(output, &line)?,
    }
    print_line(&offsets_table(&results))?;
    first.map_or(Ok(()), |error| Err(Failure::Reported(Blame::of(error))))
}

/// The first line; `Err` if it is an error.
fn headline(group: &str, overall: Option<&Error>, first: Option<&Error>) -> Result<String, String> {
    match (overall, first) {
        (Some(error), _) => match error.code() {
            Some(
                ErrorCode::InvalidGroupId
                | ErrorCode::GroupIdNotFound
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::NonEmptyGroup,
            ) => Err(error.to_string()),
            Some(code) => Err(format!("Encountered some unknown error: {}", code.name())),
            None => Err(format!("Encountered some unknown error: {error}")),
        },
        (None, Some(_)) => {
            Err("Encountered some partition-level error, see the follow-up details.".to_owned())
        }
        (None, None) => Ok(format!("Request succeeded for deleting offsets from group {group}.")),
    }
}

fn offsets_table(results: &BTreeMap<(String, i32), Option<Error>>) -> String {
    let widths = [width(15, results.keys().map(|(topic, _)| topic.as_str())), 10, 15];
    let mut text = format!("\n{}", row(&widths, &["TOPIC", "PARTITION", "STATUS"]));
    for ((topic, partition), error) in results {
        let partition = if *partition < 0 { "-".to_owned() } else { partition.to_string() };
        let status = match error {
            Some(error) => format!("Error: {}: {error}", error.exception_name()),
            None => "Successful".to_owned(),
        };
        text.push_str(&format!("\n{}", row(&widths, &[topic, &partition, &status])));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failed_deletion_is_reported() {
        let done = vec![("g1".to_owned(), None), ("g2".to_owned(), None)];
        let (text, blame) = groups_text(&done, "consumer");
        assert_eq!(text, "Deletion of requested consumer groups ('g1', 'g2') was successful.");
        assert_eq!(blame, None);
        let some =
            vec![("g1".to_owned(), None), ("g2".to_owned(), Some(ErrorCode::NonEmptyGroup.into()))];
        let (text, blame) = groups_text(&some, "consumer");
        assert_eq!(
            text,
            "
Error: Deletion of some consumer groups failed:
* Group 'g2' could not be deleted due to: org.apache.kafka.common.errors.GroupNotEmptyException: The group is not empty.

These consumer groups were deleted successfully: 'g1'"
        );
        assert_eq!(blame, Some(Blame::Refused));
    }

    #[test]
    fn each_partition_has_a_status() {
        let unknown = Error::from(ErrorCode::UnknownTopicOrPartition);
        let results = [(("foo".to_owned(), 0), None), (("nope".to_owned(), -1), Some(unknown))];
        let expected = "
TOPIC           PARTITION  STATUS         \n\
foo             0          Successful     \n\
nope            -          Error: org.apache.kafka.common.errors.UnknownTopicOrPartitionException: This server does not host this topic-partition.";
        assert_eq!(offsets_table(&results.into_iter().collect()), expected);
    }

    #[test]
    fn group_and_partition_errors_have_different_headlines() {
        let absent = Error::from(ErrorCode::GroupIdNotFound);
        assert_eq!(headline("g", Some(&absent), Some(&absent)), Err(absent.to_string()));
        let busy = Error::from(ErrorCode::GroupSubscribedToTopic);
        assert!(headline("g", None, Some(&busy)).unwrap_err().contains("partition-level"));
        let done = "Request succeeded for deleting offsets from group g.";
        assert_eq!(headline("g", None, None), Ok(done.to_owned()));
    }
}
