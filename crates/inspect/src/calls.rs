//! Sends Kalda's own calls, and decodes their replies. Each function returns `None` for a node that does not know the call.

use std::collections::BTreeMap;
use std::fmt::Display;

use kalda_client::admin::BrokerEndpoint;
use kalda_client::{Admin, BrokerId, Error, ErrorCode, Result};
pub use kalda_extensions::calls::questions::{self, Question};
use kalda_model::CollectTree as _;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

/// Asks one node.
///
/// # Errors
/// The node refuses, or does not respond.
pub async fn ask<R: DeserializeOwned>(
    admin: &Admin,
    node: BrokerId,
    question: &Question<R>,
) -> Result<Option<R>> {
    decode(admin.query_kalda_part(node, &question.text, &question.selection).await)
}

/// Asks one node, which must know the call.
///
/// # Errors
/// The node refuses, does not respond, or does not know the call.
pub async fn require<R: DeserializeOwned>(
    admin: &Admin,
    node: BrokerId,
    question: &Question<R>,
) -> Result<R> {
    ask(admin, node, question).await?.ok_or_else(|| unknown_to(format_args!("broker {node}")))
}

/// Asks one broker after the other, until one knows the call.
///
/// # Errors
/// A broker refuses, or one that may know the call does not respond.
pub async fn ask_any<R: DeserializeOwned>(
    admin: &Admin,
    question: &Question<R>,
) -> Result<Option<R>> {
    let mut unknown = Ok(None);
    for node in admin.nodes().await? {
        match ask(admin, node.id, question).await {
            Ok(None) => {}
            Err(error) if error.is_retriable() => unknown = Err(error),
            known => return known,
        }
    }
    unknown
}

/// Asks all brokers that are not fenced.
pub async fn ask_each<R: DeserializeOwned>(
    admin: &Admin,
    brokers: &[BrokerEndpoint],
    question: &Question<R>,
) -> BTreeMap<BrokerId, Result<Option<R>>> {
    let texts = texts_of_each(admin, brokers, [&question.text, &question.selection]).await;
    texts.into_iter().map(|(id, text)| (id, decode(text))).collect_tree()
}

/// The replies of [`ask_each`], without the brokers that fail or do not know the call.
pub async fn replies<R: DeserializeOwned>(
    admin: &Admin,
    brokers: &[BrokerEndpoint],
    question: &Question<R>,
) -> BTreeMap<BrokerId, R> {
    let all = ask_each(admin, brokers, question).await.into_iter();
    all.filter_map(|(id, reply)| Some((id, reply.ok()??))).collect_tree()
}

/// Runs `ask` for all live brokers at once, because one that does not respond takes the whole timeout.
pub async fn from_each<T, F>(
    brokers: &[BrokerEndpoint],
    ask: impl Fn(BrokerId) -> F,
) -> BTreeMap<BrokerId, T>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let mut asked = JoinSet::new();
    for id in brokers.iter().filter(|it| !it.is_fenced).map(|it| it.node.id) {
        let result = ask(id);
        asked.spawn(async move { (id, result.await) });
    }
    asked.join_all().await.into_iter().collect_tree()
}

/// The error for a node that lacks one of Kalda's own calls or requests.
pub fn unknown_to(node: impl Display) -> Error {
    let message =
        format!("{node} cannot do this: it runs Apache Kafka or an earlier release of Kalda");
    Error::Api { code: ErrorCode::UnsupportedVersion, message }
}

async fn texts_of_each(
    admin: &Admin,
    brokers: &[BrokerEndpoint],
    call: [&str; 2],
) -> BTreeMap<BrokerId, Result<String>> {
    let ask = |id| {
        let (admin, [text, selection]) = (admin.clone(), call.map(str::to_owned));
        async move { admin.query_kalda_part(id, &text, &selection).await }
    };
    from_each(brokers, ask).await
}

fn decode<R: DeserializeOwned>(reply: Result<String>) -> Result<Option<R>> {
    match reply {
        Err(Error::UnsupportedApi { .. }) => Ok(None),
        Ok(text) if text.is_empty() => Ok(None),
        reply => serde_json::from_str(&reply?)
            .map(Some)
            .map_err(|error| Error::Protocol(error.to_string())),
    }
}
