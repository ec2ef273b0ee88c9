//! A request as its handler sees it: the names in its path, its parameters, its body and its user.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::str::FromStr;

use hyper::Response;
use hyper::header::ACCEPT;
use hyper::http::request::Parts;
use kalda_client::admin::{PartitionDescription, TopicDescription};
use kalda_client::{Admin, Error, OffsetSpec, TopicPartition};
use kalda_web::Body;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::de::DeserializeOwned;

use crate::accounts::Account;
use crate::failure::{Failure, code};
use crate::routes::Names;
use crate::{RestApi, Sender, Upload, json};

/// The largest body without records.
pub(crate) const BODY_BYTES_MAX: usize = 4 << 20;
const PARTITIONS_AT_ONCE: i32 = 2_000;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The outcome of a handler.
pub(crate) type Reply = Result<Response<Body>, Failure>;

/// A request with a known path.
pub(crate) struct Call<'a> {
    pub(crate) api: &'a RestApi,
    pub(crate) head: &'a Parts,
    pub(crate) upload: Upload,
    pub(crate) sender: Sender,
    pub(crate) account: Rc<Account>,
    pub(crate) parameters: Vec<(String, String)>,
    names: Names,
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        api: &'a RestApi,
        head: &'a Parts,
        names: Names,
        mut upload: Upload,
        sender: Sender,
    ) -> Result<Self, Failure> {
        if head.headers.get("content-encoding").is_some_and(|coding| coding != "identity") {
            return Err(Failure::new(code::WRONG_TYPE, "Send the body without Content-Encoding."));
        }
        let query = head.uri.query().unwrap_or_default();
        let parameters = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let account = api.accounts.of(&sender.user, &*api.node)?;
        upload.login_ends = sender.login_ends;
        Ok(Self { api, head, upload, sender, account, parameters, names })
    }

    /// What the path has in place of `{name}`, if the route has such a part.
    pub(crate) fn named(&self, name: &str) -> Option<&str> {
        self.names.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str())
    }

    /// The same for a part that all routes of the handler have.
    pub(crate) fn name(&self, name: &str) -> &str {
        self.named(name).unwrap_or_default()
    }

    /// As [`Self::named`], for a partition or a broker.
    pub(crate) fn number(&self, name: &str) -> Result<Option<i32>, Failure> {
        let missing = |_| Failure::new(code::NOT_FOUND, format!("The {name} is not a number."));
        self.named(name).map(str::parse).transpose().map_err(missing)
    }

    /// A parameter that is not empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let (_, value) = self.parameters.iter().find(|(key, _)| key == name)?;
        Some(value.as_str()).filter(|value| !value.is_empty())
    }

    pub(crate) fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        self.text(name).map(|value| value.parse().map_err(|_| invalid(name, value))).transpose()
    }

    /// A misspelt filter must not look like one that all records pass.
    pub(crate) fn refuse_other_parameters(&self, known: &[&str]) -> Result<(), Failure> {
        match self.parameters.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            Some((name, _)) => Err(Failure::new(
                code::MALFORMED,
                format!(
                    "{name} is not a parameter; there are {}.",
                    if known.is_empty() { "none".to_owned() } else { known.join(", ") }
                ),
            )),
            None => Ok(()),
        }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&'a str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// In lower case, without its parameters.
    pub(crate) fn content_type(&self) -> String {
        media_type(self.header("content-type").unwrap_or_default()).to_ascii_lowercase()
    }

    /// The scheme and the host that the client used, for links.
    pub(crate) fn origin(&self) -> String {
        let is_behind_tls = self.header("x-forwarded-proto") == Some("https");
        let scheme = if is_behind_tls { "https" } else { self.sender.scheme };
        // A list repeats the host for each entry.
        let host = self.header("host").filter(|host| host.len() <= 300);
        format!("{scheme}://{}", host.unwrap_or("localhost"))
    }

    pub(crate) async fn body<T: DeserializeOwned>(&mut self) -> Result<T, Failure> {
        json::parse(&self.upload.whole(BODY_BYTES_MAX).await?)
    }

    pub(crate) async fn optional_body<T: DeserializeOwned>(
        &mut self,
    ) -> Result<Option<T>, Failure> {
        let body = self.upload.whole(BODY_BYTES_MAX).await?;
        if body.trim_ascii().is_empty() { Ok(None) } else { json::parse(&body) }
    }

    pub(crate) fn admin(&self) -> Admin {
        self.account.client.admin()
    }

    /// The topic of the path.
    pub(crate) async fn topic(&self) -> Result<TopicDescription, Failure> {
        describe(&self.admin(), self.name("topic")).await.map_err(|it| self.in_own_words(it))
    }

    /// The partition of the path.
    pub(crate) async fn partition(&self) -> Result<PartitionDescription, Failure> {
        let index = self.number("partition")?;
        let found = self.topic().await?.partitions.into_iter().find(|it| Some(it.index) == index);
        found.ok_or_else(|| self.in_own_words(Failure::no_partition()))
    }

    /// An offset of a partition of the path's topic.
    pub(crate) async fn offset(&self, partition: i32, spec: OffsetSpec) -> Result<i64, Failure> {
        let at = TopicPartition::new(self.name("topic"), partition);
        let mut listed = self.admin().list_offsets(&BTreeMap::from([(at, spec)])).await?;
        let (_, listed) = listed.pop_first().ok_or_else(Failure::no_partition)?;
        Ok(listed?.offset.map_or(0, |offset| offset.0))
    }

    /// Version 3 has one code for topics and partitions.
    fn in_own_words(&self, failure: Failure) -> Failure {
        let is_missing = [code::NO_TOPIC, code::NO_PARTITION].contains(&failure.code);
        match is_missing && self.named("cluster").is_some() {
            true => Error::from(kalda_client::ErrorCode::UnknownTopicOrPartition).into(),
            false => failure,
        }
    }
}

pub(crate) async fn describe(admin: &Admin, topic: &str) -> Result<TopicDescription, Failure> {
    Box::pin(admin.describe_topic(&topic.into(), PARTITIONS_AT_ONCE)).await.map_err(|error| {
        match error {
            Error::InvalidArgument(_) => Failure::new(code::NO_TOPIC, "Topic not found."),
            other => other.into(),
        }
    })
}

pub(crate) fn invalid(name: &str, value: &str) -> Failure {
    Failure::new(code::MALFORMED, format!("{name}: {value:?} is invalid."))
}

/// The types in `Accept`, in their order.
pub(crate) fn accepted(head: &Parts) -> impl Iterator<Item = &str> {
    let lists = head.headers.get_all(ACCEPT).iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(media_type)
}

fn media_type(text: &str) -> &str {
    text.split(';').next().unwrap_or_default().trim()
}

pub(crate) fn unescaped(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// A name as a part of a URL.
pub(crate) fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}
