//! The HTTP API: versions 2 and 3 of Confluent's REST proxy, records without a session, and the jobs of queues.
//!
//! The server identifies the user, and passes the request to [`RestApi::respond`]. The API reaches the
//! cluster as a Kafka client with the principal of that user, so ACLs and quotas apply. It must never
//! read or change records or metadata in another way.
//!
//! The contract: <https://github.com/confluentinc/kafka-rest>, with `api/v3/openapi.yaml`.

mod accounts;
mod call;
mod failure;
mod formats;
mod jobs;
mod json;
mod lines;
mod reading;
mod routes;
mod sites;
mod split;
mod topic_rules;
mod upload;
mod v2;
mod v3;
mod writing;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response};
use kalda_client::admin::Principal;
use kalda_client::{BrokerId, ClientBuilder, HostPort};
use kalda_net::memory::Budget;
use kalda_security::Groups;
use kalda_web::Body;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub use failure::Failure;
pub use json::compact;
pub use reading::Position;
pub use sites::{Bound, Sites};
pub use split::{Splitter, Unit};
pub use upload::{Upload, UploadMemory};

use accounts::Accounts;
use call::Call;

/// What the API needs from the node that serves it.
pub trait Node {
    /// The settings of a client that every broker takes for `user`.
    fn client(&self, user: &User) -> ClientBuilder;
    /// The memory that all readers share.
    fn memory(&self) -> &Arc<Budget>;
    /// The id of the cluster.
    fn cluster_id(&self) -> &str;
    /// The value of a setting of a topic, or its default.
    fn topic_setting(&self, topic: &str, name: &str) -> Option<String>;
    /// The address of a broker for Kafka clients. The API's own clients know only those between brokers.
    fn address_of(&self, broker: BrokerId) -> Option<HostPort>;
    /// Whether the rights of a principal depend on its address.
    fn has_acls_for_hosts(&self) -> bool;
    /// Why the node cannot serve all requests now. Empty if it can.
    fn obstacles(&self) -> Vec<String>;
}

/// The settings of the API.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `http.max.consumers`.
    pub sessions_max: usize,
    /// `http.consumer.idle.ms`.
    pub session_idle_max: Duration,
    /// `http.max.readers`.
    pub readers_max: usize,
    /// `auto.create.topics.enable`.
    pub creates_topics: bool,
}

/// Who sends a request, as ACLs see it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct User {
    /// From the login or the certificate.
    pub principal: Principal,
    /// From its signed token.
    pub groups: Groups,
    /// The address of the HTTP client.
    pub address: IpAddr,
}

/// What the server knows about the sender of a request.
#[derive(Clone, Debug)]
pub struct Sender {
    /// Who it is.
    pub user: User,
    /// When its token expires. Streams end then.
    pub login_ends: Option<Instant>,
    /// `http` or `https`.
    pub scheme: &'static str,
}

/// The HTTP API of a node. It lives on one thread, within a `LocalSet`.
pub struct RestApi {
    node: Box<dyn Node>,
    settings: Settings,
    accounts: Accounts,
    sessions: v2::Sessions,
    /// The places for requests that read without a session.
    readers: Arc<Semaphore>,
}

impl RestApi {
    /// Creates the API. It connects when it is first used.
    #[must_use]
    pub fn new(settings: Settings, node: Box<dyn Node>) -> Self {
        Self {
            node,
            settings,
            accounts: Accounts::default(),
            sessions: v2::Sessions::default(),
            readers: Arc::new(Semaphore::new(settings.readers_max)),
        }
    }

    /// Responds to a request.
    pub async fn respond(&self, request: Request<Upload>, sender: Sender) -> Response<Body> {
        let (head, upload) = request.into_parts();
        let served = async {
            let (handler, names) = routes::find(&head.method, head.uri.path())?;
            handler(Call::new(self, &head, names, upload, sender)?).await
        };
        let mut response = served.await.unwrap_or_else(|failure| failure.response());
        // https://www.rfc-editor.org/rfc/rfc9110#section-15.5.6
        if response.status() == hyper::StatusCode::METHOD_NOT_ALLOWED
            && let Ok(methods) = routes::methods(head.uri.path()).try_into()
        {
            response.headers_mut().insert(hyper::header::ALLOW, methods);
        }
        let is_v2 = call::accepted(&head).any(|kind| kind.ends_with(".v2+json"));
        if is_v2 && response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == json::TYPE) {
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(v2::TYPE));
        }
        response
    }
}
