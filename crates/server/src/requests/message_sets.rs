//! Produce and Fetch for clients before Kafka 0.11, which send and read message sets.
//!
//! Such a request is translated to the first version with batches, served like any other, and its
//! response is translated back. All limits, quotas and access rules apply to the translated request.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kalda_model::Offset;
use kalda_protocol::messages::fetch::{FetchRequest, FetchResponse};
use kalda_protocol::messages::produce::ProduceRequest;
use kalda_protocol::{
    ApiKey, DecodeError, ErrorCode, Message as _, Request, RequestHeader, RequestPrefix,
    ResponseHeader,
};
use kalda_records::{MessageFormat, from_message_set, to_message_set};

use crate::requests::broker::Broker;
use crate::requests::connection::{EncodedResponse, Frame, Peer};
use crate::requests::dispatch::{self, Refusal, Served};

/// The first versions with batches.
const PRODUCE_BATCHES: i16 = 3;
const FETCH_BATCHES: i16 = 4;
/// From this version of Fetch on, messages have timestamps.
const TIMESTAMPS: i16 = 2;
/// The most bytes that the records of a partition are converted to, if the memory allows. A response contains no
/// further partitions once its converted records have a quarter of that.
const CONVERTED_MAX: usize = 64 << 20;
/// The most bytes of batches for one response, unless its first batch is larger.
const FETCHED_MAX: i32 = 4 << 20;

/// Whether the records of this request or of its response are message sets.
pub(crate) fn are_in(request: RequestPrefix) -> bool {
    const PRODUCE: i16 = ApiKey::Produce.value();
    const FETCH: i16 = ApiKey::Fetch.value();
    match request.api_key {
        PRODUCE => (0..PRODUCE_BATCHES).contains(&request.api_version),
        FETCH => (0..FETCH_BATCHES).contains(&request.api_version),
        _ => false,
    }
}

/// Serves such a request.
pub(crate) async fn serve(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: Frame,
) -> Result<Served, Refusal> {
    let Frame { body, _grant } = frame;
    let (header, rest) = RequestHeader::decode(&body)?;
    let rest = body.slice(body.len() - rest.len()..);
    let limit = CONVERTED_MAX.min(broker.node.config.settings.memory.batch_bytes_max());
    let version = header.api_version;
    if header.api_key == ApiKey::Fetch {
        let mut request: FetchRequest = dispatch::decode(broker, rest, version)?;
        request.max_bytes = request.max_bytes.min(FETCHED_MAX);
        let body = translated(&header, &request, FETCH_BATCHES)?;
        let served = dispatch::serve(broker, peer, Frame { body, _grant }).await?;
        let Served::Now(response) = served else { return Ok(served) };
        let _memory = broker.clients.memory.responses.take(2 * limit).await;
        let (id, mut response) = read::<FetchRequest>(response, FETCH_BATCHES).await?;
        let converted = tokio::task::spawn_blocking(move || {
            convert(&request, &mut response, version, limit);
            response
        });
        let response = converted.await.unwrap_or_default();
        return Ok(Served::Now(encoded::<FetchRequest>(id, &response, version)?));
    }
    let mut request: ProduceRequest = dispatch::decode(broker, rest, version)?;
    let memory = broker.clients.memory.responses.take(2 * limit).await;
    let converted = tokio::task::spawn_blocking(move || {
        for partition in request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data) {
            let set = partition.records.take().unwrap_or_default();
            // The leader refuses records that are not a batch with the right error.
            let batch = from_message_set(&set, limit);
            partition.records = Some(batch.unwrap_or(set));
        }
        request
    });
    let request = converted.await.unwrap_or_default();
    drop(memory);
    let body = translated(&header, &request, PRODUCE_BATCHES)?;
    let back = async move |response: EncodedResponse| {
        let (id, response) = read::<ProduceRequest>(response, PRODUCE_BATCHES).await?;
        encoded::<ProduceRequest>(id, &response, version)
    };
    Ok(match dispatch::serve(broker, peer, Frame { body, _grant }).await? {
        Served::Silent => Served::Silent,
        Served::Now(response) => Served::Now(back(response).await?),
        Served::Later(response) => Served::Later(Box::pin(async move {
            match response.await? {
                Some(response) => back(response).await.map(Some),
                None => Ok(None),
            }
        })),
    })
}

/// The request in another version, with its header.
fn translated<R: Request>(
    header: &RequestHeader<'_>,
    request: &R,
    version: i16,
) -> Result<Bytes, Refusal> {
    let header = RequestHeader { api_version: version, ..*header };
    let mut frame = BytesMut::new();
    header.encode(&mut frame)?;
    request.encode(&mut frame, version)?;
    Ok(frame.freeze())
}

async fn read<R: Request>(
    response: EncodedResponse,
    version: i16,
) -> Result<(ResponseHeader, R::Response), Refusal> {
    let mut bytes = response.into_bytes().await.map_err(|error| {
        tracing::warn!("the records for an old client cannot be read: {error}");
        DecodeError::Truncated { needed: 1, remaining: 0 }
    })?;
    let header = ResponseHeader::decode(&mut bytes, R::KEY, version)?;
    Ok((header, R::Response::decode(&mut bytes, version)?))
}

fn encoded<R: Request>(
    header: ResponseHeader,
    response: &R::Response,
    version: i16,
) -> Result<EncodedResponse, Refusal> {
    let mut out = BytesMut::from(&[0; 4][..]);
    header.encode(&mut out, R::KEY, version);
    response.encode(&mut out, version)?;
    Ok(EncodedResponse::from_encoded(out))
}

/// Replaces the batches in a response by message sets.
fn convert(request: &FetchRequest, response: &mut FetchResponse, version: i16, limit: usize) {
    let format = if version >= TIMESTAMPS { MessageFormat::V1 } else { MessageFormat::V0 };
    let mut converted = 0;
    for topic in &mut response.responses {
        let asked = request.topics.iter().find(|asked| asked.topic == topic.topic);
        for partition in &mut topic.partitions {
            let at = asked.and_then(|topic| {
                topic.partitions.iter().find(|it| it.partition == partition.partition_index)
            });
            let from = Offset(at.map_or(0, |at| at.fetch_offset));
            let batches = partition.records.take().unwrap_or_default();
            if converted >= limit / 4 {
                partition.records = Some(Bytes::new());
                continue;
            }
            partition.records = Some(match to_message_set(&batches, from, format, limit) {
                Ok(set) => {
                    converted += set.len();
                    set.into()
                }
                Err(error) => {
                    tracing::warn!("{}-{}: {error}", topic.topic, partition.partition_index);
                    partition.error_code = ErrorCode::CorruptMessage.code();
                    Bytes::new()
                }
            });
        }
    }
}
