//! The body of a response: complete, or a stream of lines.

use std::convert::Infallible;
use std::io::Write as _;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::Response;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use hyper::header::{CONTENT_ENCODING, HeaderValue, VARY};
use tokio::sync::mpsc;

/// The body of a response.
#[derive(Debug)]
pub struct Body(Inner);

#[derive(Debug)]
enum Inner {
    /// `None` after it was sent.
    Complete(Option<Bytes>),
    Stream(mpsc::Receiver<Bytes>),
}

impl Body {
    /// A body whose parts are sent later. The receiver is closed when the client disconnects.
    #[must_use]
    pub fn stream(parts: mpsc::Receiver<Bytes>) -> Self {
        Self(Inner::Stream(parts))
    }
}

/// A shorter body is not worth the effort.
const GZIP_BYTES_MIN: usize = 1_024;

/// Compresses a complete body if the client accepts that. Lists of a large cluster shrink to a thirtieth.
pub fn compress(accepted: Option<&HeaderValue>, response: &mut Response<Body>) {
    let accepted = accepted.and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_accepted = accepted.split(',').any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        name.trim() == "gzip" && weight.trim() != "q=0"
    });
    let Inner::Complete(Some(text)) = &mut response.body_mut().0 else { return };
    if !is_accepted || text.len() < GZIP_BYTES_MIN {
        return;
    }
    let mut writer = GzEncoder::new(Vec::new(), Compression::fast());
    // Writing into memory does not fail.
    let Ok(()) = writer.write_all(text) else { return };
    let Ok(compressed) = writer.finish() else { return };
    *text = compressed.into();
    let headers = response.headers_mut();
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
}

impl<T: Into<Bytes>> From<T> for Body {
    fn from(text: T) -> Self {
        Self(Inner::Complete(Some(text.into()).filter(|text| !text.is_empty())))
    }
}

impl HttpBody for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let part = match &mut self.0 {
            Inner::Complete(text) => Poll::Ready(text.take()),
            Inner::Stream(parts) => parts.poll_recv(context),
        };
        part.map(|part| part.map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.0, Inner::Complete(None))
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Inner::Complete(text) => {
                SizeHint::with_exact(text.as_ref().map_or(0, |text| text.len() as u64))
            }
            Inner::Stream(_) => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn long_texts_are_compressed_for_clients_that_accept_it() {
        let text = "a text, ".repeat(1_000);
        let sent = |accepted: &'static str, text: &str| {
            let mut response = Response::new(Body::from(text.to_owned()));
            compress(Some(&HeaderValue::from_static(accepted)), &mut response);
            let is_gzip = response.headers().contains_key(CONTENT_ENCODING);
            let Body(Inner::Complete(Some(body))) = response.into_body() else { panic!("no body") };
            (is_gzip, body)
        };
        let (is_gzip, body) = sent("deflate, gzip, br", &text);
        assert!(is_gzip && body.len() < text.len() / 30, "{}", body.len());
        let mut read = String::new();
        flate2::read::GzDecoder::new(&*body).read_to_string(&mut read).unwrap();
        assert_eq!(read, text);
        for accepted in ["", "br", "gzip;q=0"] {
            assert_eq!(sent(accepted, &text), (false, text.clone().into()));
        }
        assert_eq!(sent("gzip", "short"), (false, "short".into()));
    }
}
