//! What each request needs: the table of Kafka's `AuthHelper` and `KafkaApis` as code.
//!
//! Every request that the server decodes implements [`Authorize`], so the compiler reports an API
//! without a rule. The dispatcher applies the rule before the handler. Produce and Fetch are not
//! decoded like the others, and check each topic themselves. So do requests that select what a client
//! sees, such as Metadata.

mod calls;
mod cluster;
mod groups;
mod shares;
mod streams;
mod topics;
mod transactions;

use kalda_metadata::Image;
use kalda_protocol::{ErrorCode, Request};

use crate::cluster::security::Access;
pub(crate) use topics::cluster_or_topic;

/// The part of a request that the client may not do.
pub(crate) enum Refused<R> {
    Nothing,
    /// The request no longer has this part. The function adds its errors to the response for the
    /// rest.
    Part(Box<dyn FnOnce(&mut R)>),
    /// The response to the whole request.
    All(R),
}

impl<R> Refused<R> {
    /// Refuses the whole request with the response for an error code.
    fn unless(allowed: Result<(), ErrorCode>, refused: impl FnOnce(ErrorCode) -> R) -> Self {
        match allowed {
            Ok(()) => Self::Nothing,
            Err(error) => Self::All(refused(error)),
        }
    }

    /// Refuses a part, unless it is empty.
    fn part<T: 'static>(refused: Vec<T>, add: impl FnOnce(&mut R, Vec<T>) + 'static) -> Self {
        if refused.is_empty() {
            return Self::Nothing;
        }
        Self::Part(Box::new(move |response| add(response, refused)))
    }
}

/// The rule of one API.
pub(crate) trait Authorize: Request {
    /// Removes from the request what the client may not do.
    fn authorize(&mut self, access: &Access<'_>, image: &Image) -> Refused<Self::Response>;

    /// Removes from the response what the client may not see.
    fn conceal(_response: &mut Self::Response, _access: &Access<'_>) {}
}

/// Splits off the items that the client may not use. Returns them with the error.
pub(crate) fn take_refused<T>(
    items: &mut Vec<T>,
    mut check: impl FnMut(&T) -> Result<(), ErrorCode>,
) -> Vec<(T, ErrorCode)> {
    let mut refused = Vec::new();
    for item in std::mem::take(items) {
        match check(&item) {
            Ok(()) => items.push(item),
            Err(error) => refused.push((item, error)),
        }
    }
    refused
}
