//! `/queues` and `/jobs`: workers take and settle the jobs of queues. A receipt has all that a node needs, so each request
//! can go to another node.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::rc::Rc;
use std::slice;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kalda_client::{Client, Error, ErrorCode, Job, Queues, Receipt, Settlement, TopicPartition};
use kalda_inspect::queue::{self, DELAY_MS_MAX};
use kalda_inspect::schemas::{SchemaError, Schemas};
use serde::Deserialize;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::accounts::Account;
use crate::call::{Call, Reply, invalid};
use crate::failure::{Failure, code};
use crate::formats::{Decoder, Format};
use crate::json::{self, write_number, write_string};
use crate::reading::PAGE_TIME_MAX;

/// The most jobs in one request.
const JOBS_MAX: u16 = 1_000;
/// The most queues in one request.
const PRIORITIES_MAX: usize = 10;
/// Beyond so many lists of queues, a user's connections are kept only for those in use.
const LISTS_MAX: usize = 128;
const STEPS: &str = "accept, release, renew and reject";

/// The queues of a user, by their names in the order of priority.
#[derive(Default)]
pub(crate) struct Takers(RefCell<BTreeMap<Vec<String>, Rc<Queues>>>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Receipts {
    receipts: json::List<String>,
}

impl Takers {
    fn of(&self, client: &Client, names: &[String]) -> Rc<Queues> {
        let mut all = self.0.borrow_mut();
        if let Some(known) = all.get(names) {
            return Rc::clone(known);
        }
        if all.len() >= LISTS_MAX {
            all.retain(|_, queues| Rc::strong_count(queues) > 1);
        }
        let queues = Rc::new(client.queues(&Vec::from_iter(names.iter().map(String::as_str)), &[]));
        all.insert(names.to_vec(), Rc::clone(&queues));
        queues
    }
}

/// `POST /queues/{queue}/jobs`
pub(crate) async fn take(call: Call<'_>) -> Reply {
    call.refuse_other_parameters(&["limit", "timeout", "then", "format"])?;
    let later =
        call.parameters.iter().filter(|(name, _)| name == "then").map(|(_, queue)| queue.clone());
    let names = Vec::from_iter([call.name("queue").to_owned()].into_iter().chain(later));
    if names.len() > PRIORITIES_MAX {
        return Err(Failure::new(
            code::MALFORMED,
            format!("A request names at most {PRIORITIES_MAX} queues."),
        ));
    }
    let format = match call.text("format") {
        Some(name) => Some(
            Format::named(name)
                .filter(|it| *it == Format::Binary)
                .ok_or_else(|| invalid("format", name))?,
        ),
        None => None,
    };
    let memory = call.api.node.memory();
    let count = call
        .parsed::<NonZeroU16>("limit")?
        .filter(|_| !memory.is_overdrawn())
        .map_or(1, |count| count.get().min(JOBS_MAX));
    let end = Instant::now()
        + Duration::from_millis(call.parsed("timeout")?.unwrap_or(0)).min(PAGE_TIME_MAX);
    let end = call.sender.login_ends.map_or(end, |login_ends| end.min(login_ends));
    // The server drops this future when the worker disconnects. A job that is on its way must then go back.
    let (account, (mut sender, reply)) = (Rc::clone(&call.account), oneshot::channel());
    tokio::task::spawn_local(async move {
        let queues = account.takers.of(&account.client, &names);
        let over = async {
            if end > Instant::now() {
                let _either = timeout_at(end, sender.closed()).await;
            }
        };
        let jobs = match queues.take(count.into(), over).await {
            Ok(jobs) => jobs,
            Err(error) => return drop(sender.send(Err(failure(error)))),
        };
        let text = write_all(&account, &jobs, format).await;
        let has_failed = text.is_err();
        if sender.send(text).is_err() || has_failed {
            let receipts = Vec::from_iter(jobs.into_iter().map(|job| job.receipt));
            account.client.settle(&receipts, &Settlement::GiveBack).await;
        }
    });
    let text = reply.await.map_err(|_| Failure::new(code::TRY_AGAIN, "The node stops."))??;
    Ok(json::typed(json::TYPE, memory.charge(text.len()).attach(text.into()).into()))
}

/// A job that does not fit its schema has failed this attempt, and is left out.
async fn write_all(
    account: &Account,
    jobs: &[Job],
    format: Option<Format>,
) -> Result<Vec<u8>, Failure> {
    let (mut text, none) = (vec![b'['], Schemas::default());
    for job in jobs {
        let decoded: Result<_, SchemaError> = match format {
            Some(_) => Ok(job.record.clone()),
            None => queue::decoded(&job.record, &account.schemas).await,
        };
        let record = match decoded {
            Ok(record) => record,
            Err(error) if matches!(error.status(), 403 | 500..) => return Err(error.into()),
            Err(error) => {
                let failed = Settlement::Release { delay: None, reason: error.to_string() };
                account.client.settle(slice::from_ref(&job.receipt), &failed).await;
                continue;
            }
        };
        text.extend((text.len() > 1).then_some(b','));
        Decoder { format, schemas: &none }.write(&record, &mut text).await?;
        text.pop();
        text.extend_from_slice(b",\"queue\":");
        write_string(&job.receipt.queue, &mut text);
        write_number(",\"attempt\":", job.attempt.into(), &mut text);
        write_number(",\"lock_ms\":", job.lock.as_millis() as i64, &mut text);
        text.extend_from_slice(b",\"receipt\":");
        write_string(&receipt_text(&job.receipt), &mut text);
        text.push(b'}');
    }
    text.push(b']');
    Ok(text)
}

/// `POST /jobs/{receipt}/{step}`, and `POST /jobs/{step}` with a list of receipts.
pub(crate) async fn settle(mut call: Call<'_>) -> Reply {
    let settlement = settlement(&call)?;
    let texts = match call.named("receipt") {
        Some(text) => vec![text.to_owned()],
        None => call.body::<Receipts>().await?.receipts.0,
    };
    if texts.len() > JOBS_MAX.into() {
        return Err(Failure::new(
            code::TOO_LARGE,
            format!("A request has at most {JOBS_MAX} receipts."),
        ));
    }
    let receipts =
        texts.iter().map(|text| parse_receipt(text).ok_or_else(|| invalid("receipt", text)));
    let results =
        call.account.client.settle(&receipts.collect::<Result<Vec<_>, _>>()?, &settlement).await;
    let failed = Vec::from_iter(
        texts
            .into_iter()
            .zip(results)
            .filter_map(|(text, result)| Some((text, failure(result.err()?)))),
    );
    let Some((_, first)) = failed.first() else { return json::no_content() };
    let mut body = first.json();
    body["receipts"] = failed.iter().map(|(text, _)| text.as_str()).collect();
    Ok(json::response(first.status(), &body))
}

fn settlement(call: &Call<'_>) -> Result<Settlement, Failure> {
    let reason = call.text("reason").unwrap_or_default().to_owned();
    let (settlement, parameters): (_, &[&str]) = match call.name("step") {
        "accept" => (Settlement::Accept, &[]),
        "renew" => (Settlement::Renew, &[]),
        "reject" => (Settlement::Reject(reason), &["reason"]),
        "release" => {
            let delay_ms = call.parsed::<u64>("delay_ms")?;
            if delay_ms > Some(DELAY_MS_MAX.unsigned_abs()) {
                return Err(Failure::new(
                    code::MALFORMED,
                    format!("delay_ms is at most {DELAY_MS_MAX}."),
                ));
            }
            (
                Settlement::Release { delay: delay_ms.map(Duration::from_millis), reason },
                &["reason", "delay_ms"],
            )
        }
        _ => {
            return Err(Failure::new(
                code::NOT_FOUND,
                format!("There is no such step; there are {STEPS}."),
            ));
        }
    };
    call.refuse_other_parameters(parameters)?;
    // A delay in the body must not be ignored.
    if call.named("receipt").is_some()
        && call.header("content-length").is_some_and(|len| len != "0")
    {
        return Err(Failure::new(
            code::MALFORMED,
            "This request has no body. Put reason and delay_ms into the URL.",
        ));
    }
    Ok(settlement)
}

fn failure(error: Error) -> Failure {
    match error.code() {
        Some(ErrorCode::InvalidRecordState) => Failure::new(
            code::VOID_RECEIPT,
            "The receipt is void: the job is settled, its lock has ended, or its partition has another leader.",
        ),
        _ if Queues::may_pass(&error) => Failure::new(code::NO_LEADER, error),
        _ => error.into(),
    }
}

fn receipt_text(Receipt { queue, partition, topic_id, holder, offset }: &Receipt) -> String {
    URL_SAFE_NO_PAD.encode(format!(
        "{holder} {offset} {} {topic_id} {} {queue}",
        partition.partition, partition.topic
    ))
}

fn parse_receipt(text: &str) -> Option<Receipt> {
    let text = String::from_utf8(URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
    let [holder, offset, index, topic_id, topic, queue] =
        Vec::from_iter(text.splitn(6, ' ')).try_into().ok()?;
    Some(Receipt {
        queue: queue.to_owned(),
        partition: TopicPartition::new(topic, index.parse().ok().filter(|index| *index >= 0)?),
        topic_id: topic_id.parse().ok()?,
        holder: holder.parse().ok()?,
        offset: offset.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_fits_into_a_path_whatever_the_name_of_its_queue() {
        let partition = TopicPartition::new("jobs", 3);
        let receipt = Receipt {
            queue: "a b/€?".to_owned(),
            partition,
            topic_id: kalda_client::Uuid::ONE,
            holder: -7,
            offset: 1 << 40,
        };
        let text = receipt_text(&receipt);
        assert_eq!(
            (crate::call::escaped(&text), parse_receipt(&text)),
            (text.clone(), Some(receipt))
        );
        assert_eq!([parse_receipt(&text[..20]), parse_receipt("null")], [None, None]);
    }
}
