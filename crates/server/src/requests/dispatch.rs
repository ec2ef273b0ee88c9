//! From a request to its handler and back: the table of APIs, decoding and encoding.
//!
//! The table [`APIS`] lists every API that this node serves. ApiVersions responses are built from
//! it, so a node never advertises an API that it does not serve.

use std::future::Future;
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use kalda_extensions::events::{Event, Kind, Subject};
use kalda_metadata::Image;
use kalda_protocol::messages as api;
use kalda_protocol::messages::streams_group_topology_description_update as topology_description;
use kalda_protocol::{
    ApiKey, DecodeError, EncodeError, ErrorCode, Message, Request, RequestPrefix,
};
use kalda_security::quota::QuotaKind;

use kalda_security::SecurityProtocol;

use crate::cluster::Cluster;
use crate::cluster::security::{Access, Login};
use crate::cluster::security::{Caller, ListenerKind};
use crate::requests::authorization::{Authorize, Refused};
use crate::requests::broker::Broker;
use crate::requests::connection::{EncodedResponse, Frame, Peer};
use crate::requests::gate::{self, Admitted, Origin, Spent, Usage};
use crate::requests::handlers;
use crate::requests::message_sets;

/// The context of a request, for its handler.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) broker: Arc<Broker>,
    /// The connection, which may be that of a broker that forwards the request.
    pub(crate) peer: Arc<Peer>,
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) caller: Arc<Caller>,
    pub(crate) place: ListenerKind,
}

impl RequestContext {
    /// What the client may do.
    pub(crate) fn access(&self) -> Access<'_> {
        self.broker.cluster.access_control.of(&self.caller, self.api, self.place)
    }
}

/// A request whose response uses the generated codec: all but Produce, Fetch and ShareFetch.
pub(crate) trait Handle: Authorize {
    /// Whether the next request of this API on the connection may begin while this one waits. Such a handler is not
    /// polled again until the earlier responses are sent.
    const MAY_OVERLAP: bool = false;

    /// Whether this request is an exception to [`Handle::MAY_OVERLAP`].
    fn is_in_line(&self, _version: i16) -> bool {
        false
    }

    /// Writes the request in the form that the handler expects: without repeated entries, and where versions differ in
    /// meaning.
    fn normalize(&mut self, _version: i16, _image: &Image) {}

    async fn handle(self, cx: &RequestContext) -> Self::Response;
}

/// A response that is sent once its records are durable.
pub(crate) type LaterResponse =
    Pin<Box<dyn Future<Output = Result<Option<EncodedResponse>, Refusal>>>>;

type Handling<'a> = Pin<Box<dyn Future<Output = Result<BytesMut, Refusal>> + 'a>>;

#[derive(Debug)]
enum Handler {
    Produce,
    Fetch,
    ShareFetch,
    Cold(for<'a> fn(&'a Admitted, RequestContext, Bytes, BytesMut) -> Handling<'a>),
}

/// The listeners on which an API is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Scope {
    /// Client listeners.
    Clients,
    /// Controller listeners.
    Controllers,
    /// Both. Brokers forward the requests that only the controller decides.
    Both,
}

/// An API of this node.
#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) key: ApiKey,
    versions: RangeInclusive<i16>,
    scope: Scope,
    handler: Handler,
    may_overlap: bool,
    refuse: fn(i16, &DecodeError, BytesMut) -> Option<BytesMut>,
}

impl Api {
    const fn cold<R: Handle + 'static>() -> Self
    where
        R::Response: 'static,
    {
        let (versions, handler) = (stable(R::KEY), Handler::Cold(run::<R>));
        Self {
            key: R::KEY,
            versions,
            scope: Scope::Clients,
            handler,
            may_overlap: R::MAY_OVERLAP,
            refuse: refuse::<R>,
        }
    }

    const fn hot<R: Request>(handler: Handler) -> Self {
        Self {
            key: R::KEY,
            versions: stable(R::KEY),
            scope: Scope::Clients,
            handler,
            may_overlap: matches!(R::KEY, ApiKey::Produce),
            refuse: refuse::<R>,
        }
    }

    /// Serves the API on controller listeners only.
    const fn at_controllers(self) -> Self {
        Self { scope: Scope::Controllers, ..self }
    }

    /// Serves the API on controller listeners too.
    const fn at_both(self) -> Self {
        Self { scope: Scope::Both, ..self }
    }

    /// Whether the API is served at this place.
    pub(crate) fn is_served(&self, place: ListenerKind) -> bool {
        match place {
            ListenerKind::Clients => self.scope != Scope::Controllers,
            ListenerKind::Controllers => self.scope != Scope::Clients,
            ListenerKind::Envelopes => self.scope == Scope::Both,
        }
    }

    /// Whether this version is served.
    pub(crate) fn serves(&self, version: i16) -> bool {
        self.versions.contains(&version)
    }

    /// The versions in the ApiVersions response.
    pub(crate) fn advertised(&self) -> RangeInclusive<i16> {
        self.versions.clone()
    }
}

/// The versions that Kafka calls stable. The message types may support newer ones.
const fn stable(key: ApiKey) -> RangeInclusive<i16> {
    let (first, last) = key.versions();
    match key.latest_stable_version() {
        Some(stable) => first..=stable,
        None => first..=last,
    }
}

/// All APIs of this node with their listeners. The connection is closed for other API keys.
pub(crate) static APIS: &[Api] = &[
    Api::hot::<api::produce::ProduceRequest>(Handler::Produce),
    Api::hot::<api::fetch::FetchRequest>(Handler::Fetch),
    Api::cold::<api::list_offsets::ListOffsetsRequest>(),
    Api::cold::<api::metadata::MetadataRequest>(),
    Api::cold::<api::offset_commit::OffsetCommitRequest>(),
    Api::cold::<api::offset_fetch::OffsetFetchRequest>(),
    Api::cold::<api::find_coordinator::FindCoordinatorRequest>(),
    Api::cold::<api::join_group::JoinGroupRequest>(),
    Api::cold::<api::heartbeat::HeartbeatRequest>(),
    Api::cold::<api::leave_group::LeaveGroupRequest>(),
    Api::cold::<api::sync_group::SyncGroupRequest>(),
    Api::cold::<api::describe_groups::DescribeGroupsRequest>(),
    Api::cold::<api::list_groups::ListGroupsRequest>(),
    Api::cold::<api::sasl_handshake::SaslHandshakeRequest>().at_both(),
    Api::cold::<api::api_versions::ApiVersionsRequest>().at_both(),
    Api::cold::<api::create_topics::CreateTopicsRequest>().at_both(),
    Api::cold::<api::delete_topics::DeleteTopicsRequest>().at_both(),
    Api::cold::<api::delete_records::DeleteRecordsRequest>(),
    Api::cold::<api::init_producer_id::InitProducerIdRequest>(),
    Api::cold::<api::offset_for_leader_epoch::OffsetForLeaderEpochRequest>(),
    Api::cold::<api::add_partitions_to_txn::AddPartitionsToTxnRequest>(),
    Api::cold::<api::add_offsets_to_txn::AddOffsetsToTxnRequest>(),
    Api::cold::<api::end_txn::EndTxnRequest>(),
    Api::cold::<api::write_txn_markers::WriteTxnMarkersRequest>(),
    Api::cold::<api::txn_offset_commit::TxnOffsetCommitRequest>(),
    Api::cold::<api::describe_acls::DescribeAclsRequest>().at_both(),
    Api::cold::<api::create_acls::CreateAclsRequest>().at_both(),
    Api::cold::<api::delete_acls::DeleteAclsRequest>().at_both(),
    Api::cold::<api::describe_configs::DescribeConfigsRequest>().at_both(),
    Api::cold::<api::alter_configs::AlterConfigsRequest>().at_both(),
    Api::cold::<api::alter_replica_log_dirs::AlterReplicaLogDirsRequest>(),
    Api::cold::<api::describe_log_dirs::DescribeLogDirsRequest>(),
    Api::cold::<api::create_partitions::CreatePartitionsRequest>().at_both(),
    Api::cold::<api::delete_groups::DeleteGroupsRequest>(),
    Api::cold::<api::incremental_alter_configs::IncrementalAlterConfigsRequest>().at_both(),
    Api::cold::<api::offset_delete::OffsetDeleteRequest>(),
    Api::cold::<api::describe_client_quotas::DescribeClientQuotasRequest>(),
    Api::cold::<api::alter_client_quotas::AlterClientQuotasRequest>().at_both(),
    Api::cold::<api::describe_user_scram_credentials::DescribeUserScramCredentialsRequest>()
        .at_both(),
    Api::cold::<api::alter_user_scram_credentials::AlterUserScramCredentialsRequest>().at_both(),
    Api::cold::<api::sasl_authenticate::SaslAuthenticateRequest>().at_both(),
    Api::cold::<api::create_delegation_token::CreateDelegationTokenRequest>().at_both(),
    Api::cold::<api::renew_delegation_token::RenewDelegationTokenRequest>().at_both(),
    Api::cold::<api::expire_delegation_token::ExpireDelegationTokenRequest>().at_both(),
    Api::cold::<api::describe_delegation_token::DescribeDelegationTokenRequest>().at_both(),
    Api::cold::<api::describe_cluster::DescribeClusterRequest>().at_both(),
    Api::cold::<api::describe_producers::DescribeProducersRequest>(),
    Api::cold::<api::describe_transactions::DescribeTransactionsRequest>(),
    Api::cold::<api::list_transactions::ListTransactionsRequest>(),
    Api::cold::<api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest>(),
    Api::cold::<api::consumer_group_describe::ConsumerGroupDescribeRequest>(),
    Api::cold::<api::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest>(),
    Api::cold::<api::push_telemetry::PushTelemetryRequest>(),
    Api::cold::<api::list_config_resources::ListConfigResourcesRequest>(),
    Api::cold::<api::share_group_heartbeat::ShareGroupHeartbeatRequest>(),
    Api::cold::<api::share_group_describe::ShareGroupDescribeRequest>(),
    Api::hot::<api::share_fetch::ShareFetchRequest>(Handler::ShareFetch),
    Api::cold::<api::share_acknowledge::ShareAcknowledgeRequest>(),
    Api::cold::<api::initialize_share_group_state::InitializeShareGroupStateRequest>(),
    Api::cold::<api::read_share_group_state::ReadShareGroupStateRequest>(),
    Api::cold::<api::write_share_group_state::WriteShareGroupStateRequest>(),
    Api::cold::<api::delete_share_group_state::DeleteShareGroupStateRequest>(),
    Api::cold::<api::read_share_group_state_summary::ReadShareGroupStateSummaryRequest>(),
    Api::cold::<api::describe_share_group_offsets::DescribeShareGroupOffsetsRequest>(),
    Api::cold::<api::alter_share_group_offsets::AlterShareGroupOffsetsRequest>(),
    Api::cold::<api::delete_share_group_offsets::DeleteShareGroupOffsetsRequest>(),
    Api::cold::<api::streams_group_heartbeat::StreamsGroupHeartbeatRequest>(),
    Api::cold::<api::streams_group_describe::StreamsGroupDescribeRequest>(),
    Api::cold::<topology_description::StreamsGroupTopologyDescriptionUpdateRequest>(),
    Api::cold::<api::describe_topic_partitions::DescribeTopicPartitionsRequest>(),
    Api::cold::<api::elect_leaders::ElectLeadersRequest>().at_both(),
    Api::cold::<api::alter_partition_reassignments::AlterPartitionReassignmentsRequest>().at_both(),
    Api::cold::<api::list_partition_reassignments::ListPartitionReassignmentsRequest>().at_both(),
    Api::cold::<api::update_features::UpdateFeaturesRequest>().at_both(),
    Api::cold::<api::unregister_broker::UnregisterBrokerRequest>().at_both(),
    Api::cold::<api::unregister_controller::UnregisterControllerRequest>().at_both(),
    Api::cold::<api::describe_quorum::DescribeQuorumRequest>().at_both(),
    Api::cold::<api::add_raft_voter::AddRaftVoterRequest>().at_both(),
    Api::cold::<api::remove_raft_voter::RemoveRaftVoterRequest>().at_both(),
    Api::cold::<api::alter_partition::AlterPartitionRequest>().at_controllers(),
    Api::cold::<api::allocate_producer_ids::AllocateProducerIdsRequest>().at_controllers(),
    Api::cold::<api::assign_replicas_to_dirs::AssignReplicasToDirsRequest>().at_controllers(),
    Api::cold::<api::broker_registration::BrokerRegistrationRequest>().at_controllers(),
    Api::cold::<api::broker_heartbeat::BrokerHeartbeatRequest>().at_controllers(),
    Api::cold::<api::controller_registration::ControllerRegistrationRequest>().at_controllers(),
    Api::cold::<api::envelope::EnvelopeRequest>().at_controllers(),
    Api::cold::<api::vote::VoteRequest>().at_controllers(),
    Api::cold::<api::begin_quorum_epoch::BeginQuorumEpochRequest>().at_controllers(),
    Api::cold::<api::end_quorum_epoch::EndQuorumEpochRequest>().at_controllers(),
    Api::hot::<api::fetch::FetchRequest>(Handler::Cold(fetch_metadata)).at_controllers(),
    Api::cold::<api::fetch_snapshot::FetchSnapshotRequest>().at_controllers(),
    Api::cold::<api::update_raft_voter::UpdateRaftVoterRequest>().at_controllers(),
];

fn fetch_metadata(_: &Admitted, cx: RequestContext, body: Bytes, out: BytesMut) -> Handling<'_> {
    Box::pin(handlers::quorum_fetch::serve(cx, body, out))
}

/// Why the connection is closed without a response, as in Kafka: the client could not read one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the request cannot be decoded: {0}")]
    Undecodable(#[from] DecodeError),
    #[error("API key {0} version {1} is not served here")]
    Unsupported(i16, i16),
    #[error(
        "the client sent {0} without being logged in; listener {1} needs security.protocol={2} in the client"
    )]
    NotLoggedIn(&'static str, String, SecurityProtocol),
    #[error(
        "the client sent {0} after its login had ended; it must log in again within connections.max.reauth.ms, or before its token expires"
    )]
    LoginEnded(&'static str),
    #[error("the response cannot be encoded: {0}")]
    Unencodable(#[from] EncodeError),
    #[error("a Produce request with acks=0 failed: {0}")]
    SilentProducer(String),
}

/// The outcome of a request.
pub(crate) enum Served {
    /// No response (`acks=0`).
    Silent,
    /// The response.
    Now(EncodedResponse),
    /// The response, once its records are durable; `None` for `acks=0`.
    Later(LaterResponse),
}

/// The outcome of a request that was served from a borrowed buffer.
pub(crate) enum InPlace {
    /// No response (`acks=0`).
    Silent,
    /// The response is in the output buffer.
    Written,
    /// As [`Served::Later`].
    Later(LaterResponse),
}

/// Finds the API that is served at this place.
pub(crate) fn find(key: i16, place: ListenerKind) -> Option<&'static Api> {
    let key = ApiKey::from_i16(key)?;
    APIS.iter().find(|api| api.key == key && api.is_served(place))
}

/// Serves a Produce request from the receive buffer and appends the response to `out`. Returns
/// `None` for other requests, and for those that must wait before the append: the caller continues
/// with [`serve`].
pub(crate) fn serve_in_place(
    broker: &Broker,
    peer: &Peer,
    frame: &[u8],
    out: &mut BytesMut,
) -> Result<Option<InPlace>, Refusal> {
    let is_produce = RequestPrefix::peek(frame)
        .is_ok_and(|it| it.api_key == ApiKey::Produce.value() && !message_sets::are_in(it));
    if !is_produce || !peer.is_logged_in() {
        return Ok(None);
    }
    let request = gate::admit(broker, Origin::Connection(peer), frame)?;
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    request.write_response_header(out);
    let served = handlers::produce::serve_in_place(broker, peer, request, frame, out, start)?;
    match served {
        None => out.truncate(start),
        Some(InPlace::Written) => EncodedResponse::seal(&mut out[start..]),
        Some(InPlace::Silent | InPlace::Later(_)) => {}
    }
    Ok(served)
}

/// Serves a request that a broker forwarded. Takes the bytes of the request and returns those of
/// the response.
pub(crate) async fn serve_forwarded(
    cx: &RequestContext,
    caller: &Caller,
    data: Bytes,
) -> Result<Bytes, ErrorCode> {
    let invalid = |error: Refusal| {
        tracing::debug!(%error, "a forwarded request failed");
        ErrorCode::InvalidRequest
    };
    let request = gate::admit(&cx.broker, Origin::Envelope(caller), &data).map_err(invalid)?;
    let Handler::Cold(run) = &request.api.handler else { return Err(ErrorCode::InvalidRequest) };
    let mut out = BytesMut::with_capacity(256);
    request.write_response_header(&mut out);
    let inner = context(&cx.broker, &cx.peer, &request);
    let response = run(&request, inner, data.slice(request.body_at..), out).await;
    response.map(BytesMut::freeze).map_err(invalid)
}

/// The API key of a request; -1 if it has none.
pub(crate) fn api_of(frame: &Frame) -> i16 {
    RequestPrefix::peek(&frame.body).map_or(-1, |it| it.api_key)
}

/// Whether a request of this API may begin while earlier ones of the same API wait.
pub(crate) fn may_overlap(key: i16) -> bool {
    find(key, ListenerKind::Clients).is_some_and(|api| api.may_overlap)
}

/// Serves a request. On return, only waiting for durable records may be left.
pub(crate) async fn serve(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: Frame,
) -> Result<Served, Refusal> {
    if let Some(login) = &peer.login
        && login.expects_raw_bytes()
    {
        return serve_raw(login, &frame.body, peer, &broker.cluster).await;
    }
    if RequestPrefix::peek(&frame.body).is_ok_and(message_sets::are_in) {
        return Box::pin(message_sets::serve(broker, peer, frame)).await;
    }
    let request = gate::admit(broker, Origin::Connection(peer), &frame.body)?;
    let cx = context(broker, peer, &request);
    if request.api.key == ApiKey::Produce {
        let out = begin_response(&request);
        return handlers::produce::serve(cx, request, frame, out).await;
    }
    if request.api.may_overlap {
        return serve_overlapping(request, cx, frame).await;
    }
    serve_admitted(&request, cx, &frame).await.map(Served::Now)
}

/// Runs the handler until it waits, and leaves the rest to the connection if the request allows that.
async fn serve_overlapping(
    request: Admitted,
    cx: RequestContext,
    frame: Frame,
) -> Result<Served, Refusal> {
    let request = Rc::new(request);
    let admitted = Rc::clone(&request);
    let mut rest: LaterResponse =
        Box::pin(async move { serve_admitted(&admitted, cx, &frame).await.map(Some) });
    let response = match poll_fn(|context| Poll::Ready(rest.as_mut().poll(context))).await {
        Poll::Pending if request.overlaps.get() => return Ok(Served::Later(rest)),
        Poll::Pending => rest.await?,
        Poll::Ready(response) => response?,
    };
    Ok(response.map_or(Served::Silent, Served::Now))
}

/// Serves any request but Produce.
async fn serve_admitted(
    request: &Admitted,
    cx: RequestContext,
    frame: &Frame,
) -> Result<EncodedResponse, Refusal> {
    let (out, body) = (begin_response(request), frame.body.slice(request.body_at..));
    let broker = Arc::clone(&cx.broker);
    let response = match &request.api.handler {
        Handler::Produce => unreachable!("a Produce request keeps its frame"),
        Handler::Fetch => handlers::fetch::serve(request, cx, body, out).await,
        Handler::ShareFetch => Box::pin(handlers::share_fetch::serve(request, cx, body, out)).await,
        Handler::Cold(run) => run(request, cx, body, out).await.map(EncodedResponse::from_encoded),
    };
    if let Err(Refusal::Undecodable(why @ DecodeError::TooManyEntries { .. })) = &response
        && let Some(refused) = (request.api.refuse)(request.version, why, begin_response(request))
    {
        let event = Event::new(
            Kind::ConnectionRefused,
            Subject::Cluster,
            "entries",
            &format!("has sent a request that is refused: {why}"),
        );
        broker.node.note(event.by(request.caller.actor()));
        request.on_error(ErrorCode::PolicyViolation.code());
        return Ok(EncodedResponse::from_encoded(refused));
    }
    response
}

/// The room for the size of a response, and its header.
fn begin_response(request: &Admitted) -> BytesMut {
    let mut out = BytesMut::with_capacity(256);
    out.extend_from_slice(&[0; 4]);
    request.write_response_header(&mut out);
    out
}

/// `None` if the response has errors only for single entries. Some clients take a missing entry for a success, so
/// the connection must close then.
fn refuse<R: Request>(version: i16, why: &DecodeError, mut out: BytesMut) -> Option<BytesMut> {
    let (code, why) =
        (ErrorCode::PolicyViolation.code(), format!("The request is refused: {why}."));
    R::Response::refusal(version, code, &why)?.encode(&mut out, version).ok()?;
    Some(out)
}

/// Serves a message of a SASL exchange that began with SaslHandshake v0. It has no header, and a
/// failure closes the connection without a response.
async fn serve_raw(
    login: &Login,
    message: &[u8],
    peer: &Peer,
    cluster: &Cluster,
) -> Result<Served, Refusal> {
    let reply = login.step(message, &peer.last_caller(), cluster).await;
    peer.on_login(&reply);
    if reply.error != ErrorCode::None {
        return Ok(Served::Silent);
    }
    let mut out = BytesMut::from(&[0; 4][..]);
    out.extend_from_slice(&reply.bytes);
    Ok(Served::Now(EncodedResponse::from_encoded(out)))
}

fn context(broker: &Arc<Broker>, peer: &Arc<Peer>, request: &Admitted) -> RequestContext {
    RequestContext {
        broker: Arc::clone(broker),
        peer: Arc::clone(peer),
        api: request.api.key,
        version: request.version,
        caller: Arc::clone(&request.caller),
        place: request.place,
    }
}

/// Handles a request of the client, or one that a handler sends in the client's name.
pub(crate) async fn handle<R: Handle>(request: R, cx: &RequestContext) -> R::Response {
    if cx.broker.cluster.access_control.is_needed() {
        handle_allowed(request, cx).await
    } else {
        request.handle(cx).await
    }
}

/// Handles the part of a request that the client may do.
async fn handle_allowed<R: Handle>(mut request: R, cx: &RequestContext) -> R::Response {
    let refused = request.authorize(&cx.access(), &cx.broker.node.image());
    let add_refused = match refused {
        Refused::Nothing => None,
        Refused::Part(add) => Some(add),
        Refused::All(response) => return response,
    };
    let mut response = request.handle(cx).await;
    R::conceal(&mut response, &cx.access());
    if let Some(add) = add_refused {
        add(&mut response);
    }
    response
}

/// Writes the delay of the client to the response, and lets the client wait. The response may already
/// contain the delay that the controller demands (KIP-599). Returns the delay in milliseconds.
fn throttle(response: &mut impl Message, cx: &RequestContext, thread_us: i64) -> i32 {
    // The client of a forwarded request waits at the broker that it is connected to. Other nodes
    // have no quotas.
    if cx.place != ListenerKind::Clients || cx.api == ApiKey::WriteTxnMarkers {
        return 0;
    }
    let usage = Usage { thread_us, bytes: None };
    let delay_ms = gate::charge(&cx.broker, &cx.peer, &cx.caller, usage);
    if let Some(throttle_time_ms) = response.throttle_time_ms() {
        if *throttle_time_ms > 0 {
            let delay_ms = i64::from(*throttle_time_ms);
            cx.peer.mute(delay_ms, cx.broker.node.clock.monotonic_ms());
            gate::on_throttled(&cx.broker, &cx.caller, QuotaKind::ControllerMutationRate, delay_ms);
        }
        *throttle_time_ms = delay_ms.max(*throttle_time_ms);
        return *throttle_time_ms;
    }
    delay_ms
}

fn run<R: Handle + 'static>(
    admitted: &Admitted,
    cx: RequestContext,
    body: Bytes,
    mut out: BytesMut,
) -> Handling<'_>
where
    R::Response: 'static,
{
    Box::pin(async move {
        if cx.version == handlers::api_versions::UNSUPPORTED {
            handlers::api_versions::unsupported(&cx).encode(&mut out, 0)?;
            return Ok(out);
        }
        let response = respond::<R>(admitted, &cx, body).await?;
        response.encode(&mut out, cx.version)?;
        Ok(out)
    })
}

/// Decodes a request, unless its entries are too many for the memory of this node.
pub(crate) fn decode<R: Message>(
    broker: &Broker,
    mut body: Bytes,
    version: i16,
) -> Result<R, DecodeError> {
    let bytes_max = broker.node.config.settings.memory.decoded_bytes_max();
    kalda_protocol::decode_within(bytes_max, || R::decode(&mut body, version))
}

/// Decodes and handles a request.
async fn respond<R: Handle>(
    admitted: &Admitted,
    cx: &RequestContext,
    body: Bytes,
) -> Result<R::Response, Refusal> {
    let mut request: R = decode(&cx.broker, body, cx.version)?;
    admitted.overlaps.set(R::MAY_OVERLAP && !request.is_in_line(cx.version));
    request.normalize(cx.version, &cx.broker.node.image());
    let handling = pin!(handle(request, cx));
    let (mut response, thread_us) = gate::measured(&*cx.broker.node.clock, handling).await;
    let throttle_ms = throttle(&mut response, cx, thread_us);
    admitted.set_spent(Spent { thread_us, throttle_ms });
    response.error_codes(&mut |code| admitted.on_error(code));
    Ok(response)
}
