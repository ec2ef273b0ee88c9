//! The requests of coordinators, tied to their responses by type.
//!
//! Each request implements [`ShardRequest`], and each response [`ShardResponse`]. The server splits
//! requests that name several groups by partition of the coordinator's topic, and merges the
//! responses.

use std::any::Any;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::sync::Arc;

use kalda_extensions::events::Actor;
use kalda_protocol::ErrorCode;

use crate::decision::{Context, Decision, Token};

/// The topics that a client may describe, according to the current metadata.
pub trait TopicRights: Debug + Send + Sync {
    /// Clients with the same subject have the same rights.
    fn subject(&self) -> String;

    /// Whether the client may describe the topic.
    fn allow(&self, topic: &str) -> bool;
}

/// The client that sent a request.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    /// The name of the client's principal.
    pub user: Arc<str>,
    /// The client id of the request header; empty if it is null.
    pub client_id: String,
    /// The client's address in Kafka's format: `/127.0.0.1`.
    pub client_host: String,
    /// When the client opened its connection.
    pub connected_ms: kalda_model::MonotonicMs,
    /// The version of the request and its response.
    pub api_version: i16,
    /// The topics that the client may describe; `None` if these are all. Only heartbeats of consumer
    /// groups need them.
    pub topics: Option<Arc<dyn TopicRights>>,
}

impl Caller {
    /// The client in an event.
    #[must_use]
    pub fn actor(&self) -> Actor {
        Actor::new(&self.user, &self.client_id, &self.client_host)
    }
}

/// A request that the coordinator `C` of one partition decides.
pub trait ShardRequest<C>: Debug + Send + 'static {
    /// The response to this request.
    type Response: ShardResponse;

    /// What the request would add to the state. The server asks when its memory is short, and may refuse the request.
    fn growth(&self, _shard: &C) -> Growth {
        Growth::None
    }

    /// Decides the request. This decision or a later one contains the response. The decision may
    /// also contain responses to earlier requests.
    fn decide(self, shard: &mut C, asked: Asked<'_, Self::Response>) -> Decision;
}

/// What a request would add to the state of a coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Growth {
    /// Nothing.
    None,
    /// It replaces something that exists, such as a subscription, and the new one may be larger.
    Change,
    /// A member, an offset or a share partition of a group that exists.
    Addition {
        /// The memory that the group has already.
        held_bytes: usize,
    },
    /// A group or a transactional id.
    New,
}

/// A response of a coordinator.
pub trait ShardResponse: Any + Debug + Send {
    /// Turns the response into an error response, because its decision was not appended or
    /// committed. Parts that already have an error keep it.
    fn refuse(&mut self, error: ErrorCode);
}

impl dyn ShardResponse {
    /// The response as its type.
    ///
    /// # Panics
    /// If `R` is not the response type of the request with this response's token.
    #[must_use]
    pub fn into_type<R: ShardResponse>(self: Box<Self>) -> R {
        let any: Box<dyn Any> = self;
        *any.downcast().expect("ReplyTo accepts only the response type of its request")
    }
}

/// How a request was sent, and the environment of its decision.
pub struct Asked<'a, R> {
    /// The request that waits for the response.
    pub to: ReplyTo<R>,
    /// The client.
    pub caller: &'a Caller,
    /// The time and the metadata.
    pub cx: &'a Context<'a>,
}

/// A request that waits for a response of type `R`.
pub struct ReplyTo<R> {
    pub(crate) token: Token,
    response: PhantomData<fn(R)>,
}

/// A response with the token of its request.
pub type Reply = (Token, Box<dyn ShardResponse>);

impl<R: ShardResponse> ReplyTo<R> {
    /// The request with this token. The caller must use each token only once.
    #[must_use]
    pub fn new(token: Token) -> Self {
        Self { token, response: PhantomData }
    }

    /// The response for the request.
    #[must_use]
    pub fn with(self, response: R) -> Reply {
        (self.token, Box::new(response))
    }
}

impl<R> Clone for ReplyTo<R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> Copy for ReplyTo<R> {}

impl<R> Debug for ReplyTo<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.token.fmt(f)
    }
}

/// A result, or the error of the whole response.
impl<T: Debug + Send + 'static> ShardResponse for Result<T, ErrorCode> {
    fn refuse(&mut self, error: ErrorCode) {
        *self = Err(error);
    }
}

/// Sets the error code of a response, unless it has one.
pub(crate) fn fail(code: &mut i16, error: ErrorCode) {
    if *code == ErrorCode::None.code() {
        *code = error.code();
    }
}
