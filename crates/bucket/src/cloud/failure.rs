//! Sorts the errors of `object_store` by what the caller should do.

use object_store::Error;

use super::transport::Seen;
use crate::BucketError;

/// What the status 404 means for a request.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Missing {
    Object,
    Bucket,
    Upload,
}

/// How S3, Google and Azure say that the bucket does not exist.
const NO_BUCKET: &[&str] = &["NoSuchBucket", "ContainerNotFound"];
/// Errors with a status from 400 to 499 after which a request can succeed:
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>.
const TEMPORARY: &[&str] = &["RequestTimeout", "IncompleteBody", "BadDigest"];
const TEXT_CHARS_MAX: usize = 400;

pub(super) fn explain(error: &Error, seen: Seen, key: &str, missing: Missing) -> BucketError {
    let whole = error.to_string();
    let has = |codes: &[&str]| codes.iter().any(|code| whole.contains(&format!("<Code>{code}<")));
    let text = shortened(&whole);
    match (error, seen.status) {
        _ if has(NO_BUCKET) => BucketError::Refused(text),
        _ if whole.contains("x-amz-checksum- HTTP header is required") => BucketError::Refused(
            format!("the bucket has Object Lock, which needs the option checksum=true: {text}"),
        ),
        _ if has(TEMPORARY) => BucketError::Unavailable(text),
        (Error::NotFound { .. }, _) => match missing {
            Missing::Object => BucketError::Missing(key.to_owned()),
            Missing::Bucket => BucketError::Refused(text),
            Missing::Upload => BucketError::Unavailable(text),
        },
        (Error::PermissionDenied { .. } | Error::Unauthenticated { .. }, _) => {
            BucketError::Refused(text)
        }
        (_, Some(416)) => BucketError::Short(key.to_owned()),
        // Azurite sends an empty range instead. `object_store` has no type for its complaint.
        (_, Some(206)) if whole.contains("Wanted range starting at") => {
            BucketError::Short(key.to_owned())
        }
        (_, Some(408 | 409 | 429)) => BucketError::Unavailable(text),
        (_, Some(300..=499 | 501)) => BucketError::Refused(text),
        _ => BucketError::Unavailable(text),
    }
}

/// The error of a conditional write, if the store does not implement its condition.
pub(super) fn unconditional(error: &Error, seen: Seen) -> Option<BucketError> {
    let whole = error.to_string();
    (seen.status == Some(501) || whole.contains("<Code>NotImplemented<"))
        .then(|| BucketError::Unconditional(shortened(&whole)))
}

/// Keeps only the code and the message of a body in XML. The rest can repeat the request with its
/// session token.
fn shortened(text: &str) -> String {
    let element = |name: &str| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        rest.split(['<', '\n']).next()
    };
    let head = text.split('<').next().unwrap_or(text).trim_end();
    let parts = [Some(head), element("Code"), element("Message")];
    let joined = parts.into_iter().flatten().collect::<Vec<_>>().join(" ");
    joined.chars().map(|it| if it.is_control() { ' ' } else { it }).take(TEXT_CHARS_MAX).collect()
}
