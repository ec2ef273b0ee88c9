//! Lists all groups or transactions of a cluster, or fails.
//!
//! A broker lists only what it coordinates at that moment. While a partition of `__consumer_offsets` has no leader, or
//! changes its leader, no broker lists its groups and none reports an error. Apache Kafka does the same
//! (`GroupCoordinatorService.listGroups`). Here each broker also says which partitions it leads, before and after its
//! list, so that such a gap shows.

use std::collections::BTreeMap;

use kalda_client::admin::GroupListing;
use kalda_client::{Admin, BrokerId, TopicPartition};
use kalda_inspect::calls;
use kalda_protocol::messages::list_groups::ListGroupsRequest;
use kalda_protocol::messages::list_transactions::{ListTransactionsRequest, TransactionState};
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponseTopic,
};
use kalda_protocol::{ErrorCode, Request};

use crate::error::{check, waiting_for};
use crate::manifest::OFFSETS_TOPIC;
use crate::query::{self, Facts, Leadership};
use crate::retries::Retries;
use crate::save::TRANSACTIONS_TOPIC;
use crate::{Error, Result};

/// The partitions that the caller goes on without, and reports itself, each with the cause.
pub(crate) type GivenUp = BTreeMap<TopicPartition, String>;

/// The leaders that one broker knows.
#[derive(Debug)]
struct Witness {
    broker: BrokerId,
    before: Vec<Leadership>,
    after: Vec<Leadership>,
}

/// Waits for the election of a coordinator.
pub(crate) fn retries() -> Retries {
    Retries::reporting("all coordinators")
}

/// All groups, by id. Waits for an election.
pub(crate) async fn groups(admin: &Admin) -> Result<Vec<GroupListing>> {
    let given_up = GivenUp::new();
    retries().repeat(|| groups_without(admin, &given_up)).await
}

/// One attempt to list all groups. Those of the partitions in `given_up` may be missing.
pub(crate) async fn groups_without(admin: &Admin, given_up: &GivenUp) -> Result<Vec<GroupListing>> {
    let request = ListGroupsRequest::default();
    let responses = ask_all(admin, OFFSETS_TOPIC, given_up, &request, |it| it.error_code).await?;
    let groups = responses.into_iter().flat_map(|it| it.groups).map(|group| GroupListing {
        group_id: group.group_id,
        protocol_type: group.protocol_type,
        state: group.group_state,
        group_type: group.group_type,
    });
    let mut groups = Vec::from_iter(groups);
    groups.sort();
    groups.dedup_by(|one, other| one.group_id == other.group_id);
    Ok(groups)
}

/// One attempt to list all transactional ids. Those of the partitions in `given_up` may be missing.
pub(crate) async fn transactions_without(
    admin: &Admin,
    given_up: &GivenUp,
) -> Result<Vec<TransactionState>> {
    let request = ListTransactionsRequest { duration_filter: -1, ..Default::default() };
    let responses =
        ask_all(admin, TRANSACTIONS_TOPIC, given_up, &request, |it| it.error_code).await?;
    Ok(responses.into_iter().flat_map(|it| it.transaction_states).collect())
}

/// Whether a broker hides the leaders of `__consumer_offsets` from this user, so that a gap in a list would not show.
pub(crate) async fn are_hidden(admin: &Admin) -> Result<bool> {
    let attempt = || async {
        for node in admin.nodes().await? {
            if leaders(admin, node.id, OFFSETS_TOPIC).await?.is_none() {
                return Ok(true);
            }
        }
        Result::Ok(false)
    };
    retries().repeat(attempt).await
}

/// Sends the request to each broker. Fails unless the responses cover the partitions of `topic`.
async fn ask_all<R: Request>(
    admin: &Admin,
    topic: &str,
    given_up: &GivenUp,
    request: &R,
    error_code: fn(&R::Response) -> i16,
) -> Result<Vec<R::Response>> {
    let (mut responses, mut witnesses) = (Vec::new(), Vec::new());
    for broker in admin.nodes().await?.into_iter().map(|node| node.id) {
        let before = leaders(admin, broker, topic).await?.unwrap_or_default();
        let response = admin.connection(broker).await?.call(request).await?;
        let code = error_code(&response);
        let why = (code == ErrorCode::PolicyViolation.code()).then(|| {
            "they have too little memory to list everything; `kalda doctor` says more".into()
        });
        check(code, why).map_err(Error::about(format!("the coordinators on broker {broker}")))?;
        responses.push(response);
        let after = leaders(admin, broker, topic).await?.unwrap_or_default();
        witnesses.push(Witness { broker, before, after });
    }
    let mut gaps = gaps(&witnesses).into_iter().map(|index| TopicPartition::new(topic, index));
    match gaps.find(|name| !given_up.contains_key(name)) {
        Some(name) => Err(waiting_for(format!("a leader of {name}"))),
        None => Ok(responses),
    }
}

/// The leaders of an internal topic, as one broker knows them. Empty if the topic does not exist, `None` if it is hidden.
async fn leaders(admin: &Admin, broker: BrokerId, topic: &str) -> Result<Option<Vec<Leadership>>> {
    // Kalda tells them also to a user who may describe the cluster, but not this topic.
    let facts: Option<Facts> = match calls::ask(admin, broker, &query::facts()).await {
        Err(error) if !error.is_retriable() => None,
        facts => facts?,
    };
    if let Some(leaders) = facts.and_then(|mut it| it.coordinators.remove(topic)) {
        return Ok(Some(leaders));
    }
    let topic = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let mut topics = admin.connection(broker).await?.call(&request).await?.topics;
    topics.pop().map_or(Ok(None), leaders_in)
}

fn leaders_in(topic: MetadataResponseTopic) -> Result<Option<Vec<Leadership>>> {
    match check(topic.error_code, None) {
        Ok(()) => {}
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
        Err(error) if error.is_retriable() => return Err(error.into()),
        Err(_) => return Ok(None),
    }
    let leaders = topic.partitions.into_iter().map(|it| Leadership {
        partition: it.partition_index,
        leader: it.leader_id,
        epoch: it.leader_epoch,
    });
    Ok(Some(leaders.collect()))
}

/// The partitions that no broker has led, in their newest epoch, from before its list until after it. Also those that a
/// deposed leader has listed, because its states are old.
fn gaps(witnesses: &[Witness]) -> Vec<i32> {
    let mut newest = BTreeMap::new();
    for it in witnesses.iter().flat_map(|it| it.before.iter().chain(&it.after)) {
        let epoch = newest.entry(it.partition).or_insert(it.epoch);
        *epoch = it.epoch.max(*epoch);
    }
    let is_led = |partition: i32, epoch: i32| {
        witnesses.iter().any(|it| {
            let own = Leadership { partition, leader: it.broker.0, epoch };
            it.before.contains(&own) && it.after.contains(&own)
        })
    };
    let has_deposed = |partition: i32, epoch: i32| {
        witnesses.iter().any(|witness| {
            let mut own = witness.before.iter().filter(|it| it.leader == witness.broker.0);
            own.any(|it| it.partition == partition && it.epoch < epoch)
        })
    };
    newest
        .retain(|partition, epoch| !is_led(*partition, *epoch) || has_deposed(*partition, *epoch));
    newest.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOBODY: i32 = -1;

    fn led(leader: i32, epoch: i32) -> Vec<Leadership> {
        vec![Leadership { partition: 7, leader, epoch }]
    }

    fn steady(broker: i32, leaders: Vec<Leadership>) -> Witness {
        Witness { broker: BrokerId(broker), before: leaders.clone(), after: leaders }
    }

    #[test]
    fn only_a_missing_topic_has_no_leaders() {
        let with = |code: ErrorCode| {
            leaders_in(MetadataResponseTopic { error_code: code.code(), ..Default::default() })
        };
        assert_eq!(with(ErrorCode::UnknownTopicOrPartition).unwrap(), Some(Vec::new()));
        assert_eq!(with(ErrorCode::TopicAuthorizationFailed).unwrap(), None);
        assert!(with(ErrorCode::LeaderNotAvailable).unwrap_err().is_retriable());
    }

    #[test]
    fn a_list_is_whole_if_the_newest_leader_has_made_it() {
        assert!(gaps(&[steady(1, led(1, 4)), steady(2, led(1, 4))]).is_empty());
        // A broker with older metadata does no harm, and neither does a cluster without the topic.
        assert!(gaps(&[steady(1, led(1, 4)), steady(2, led(3, 3)), steady(3, vec![])]).is_empty());
        assert!(gaps(&[steady(1, vec![])]).is_empty());
    }

    #[test]
    fn a_leader_that_is_missing_unaware_or_deposed_leaves_a_gap() {
        assert_eq!(gaps(&[steady(1, led(NOBODY, 4))]), [7]);
        assert_eq!(gaps(&[steady(1, led(2, 4))]), [7], "the leader was not asked");
        assert_eq!(gaps(&[steady(1, led(2, 4)), steady(2, led(1, 3))]), [7]);
        assert_eq!(gaps(&[steady(1, led(1, 3)), steady(2, led(NOBODY, 4))]), [7]);
        assert_eq!(gaps(&[steady(1, led(1, 3)), steady(2, led(2, 4))]), [7]);
    }

    #[test]
    fn an_election_during_the_list_leaves_a_gap() {
        for before in [vec![], led(2, 3), led(1, 2)] {
            assert_eq!(gaps(&[Witness { broker: BrokerId(1), before, after: led(1, 4) }]), [7]);
        }
    }
}
