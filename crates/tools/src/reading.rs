//! Opens the reader of `kalda-inspect` for a command.

use kalda_client::admin::TopicRef;
use kalda_client::{Client, Error, ErrorCode};
use kalda_inspect::reader::{ReadError, Reader, Selection};

use crate::failure::{Failure, Outcome};
use crate::options::nearest;

pub(crate) async fn open(client: &Client, selection: Selection) -> Outcome<Reader> {
    let topic = selection.topic.clone();
    match Reader::open(client, selection).await {
        Err(ReadError::NoTopic(_)) => {
            let listed = client.admin().list_topics().await.unwrap_or_default();
            let near = nearest(&topic, listed.iter().map(|known| known.name.as_str()));
            let hint = near.map_or(String::new(), |near| format!("; did you mean {near}?"));
            Err(ReadError::NoTopic(topic + &hint).into())
        }
        Err(ReadError::Client(error))
            if error.code() == Some(ErrorCode::TopicAuthorizationFailed) =>
        {
            Err(refusal(client, &topic).await.unwrap_or(error).into())
        }
        opened => Ok(opened?),
    }
}

/// A topic that the user may not describe is missing from the metadata too.
pub(crate) async fn refusal(client: &Client, topic: &str) -> Option<Error> {
    let code = ErrorCode::TopicAuthorizationFailed;
    let described = client.admin().describe_topic(&TopicRef::Name(topic.to_owned()), 2000).await;
    let message = format!("This user may not describe the topic {topic}");
    (described.err()?.code() == Some(code)).then_some(Error::Api { code, message })
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => Self::Client(error),
            ReadError::Missing(_) => Self::Message(error.to_string()),
            ReadError::NoTopic(_) | ReadError::NoPartition { .. } => Self::Client(Error::Api {
                code: ErrorCode::UnknownTopicOrPartition,
                message: error.to_string(),
            }),
        }
    }
}
