//! Posts records to a URL, signed as in <https://github.com/standard-webhooks/standard-webhooks/blob/main/spec/standard-webhooks.md>.

use std::io;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use bytes::Bytes;
pub use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, RETRY_AFTER};
use hyper::{Request, Uri};
use kalda_client::{ConsumedRecord, Environment};
use kalda_net::Net;
use kalda_net::http::{Client, Limits, Whole};
use kalda_security::tls::client_config;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_encode};
use ring::{digest, hmac};

const RESPONSE_BYTES_MAX: usize = 1 << 20;
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);
/// The specification's shortest secret.
const SECRET_BYTES_MIN: usize = 24;
/// What is escaped in the name and in the value of an HTTP header.
const IN_NAMES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
const IN_VALUES: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// A receiver. It keeps its connections, and follows no redirect.
pub struct Webhook {
    url: Uri,
    key: hmac::Key,
    timeout: Duration,
    net: Arc<dyn Net>,
    client: Client<Whole>,
}

/// Why a receiver has not accepted a record.
#[derive(Debug)]
pub struct Refusal {
    /// Without the URL, which can contain a secret.
    pub why: String,
    /// That of its response, if there is one.
    pub status: Option<StatusCode>,
    /// How long the receiver wants no request.
    pub retry_after: Option<Duration>,
}

impl Webhook {
    /// `secret` is Base64, with or without `whsec_` in front.
    ///
    /// # Errors
    /// The URL or the secret is invalid.
    pub fn new(url: &str, secret: &str, timeout: Duration) -> Result<Self, String> {
        let url = url
            .parse::<Uri>()
            .ok()
            .filter(|url| matches!(url.scheme_str(), Some("http" | "https")));
        let url = url.ok_or("the URL must begin with http:// or https://")?;
        // `openssl` breaks long lines, and some tools leave out the padding.
        let secret = secret
            .replace(|char: char| char.is_whitespace() || ['=', '\u{feff}'].contains(&char), "");
        let secret = STANDARD_NO_PAD
            .decode(secret.strip_prefix("whsec_").unwrap_or(&secret))
            .ok()
            .filter(|key| key.len() >= SECRET_BYTES_MIN);
        let secret = secret.ok_or(format!("the secret must be at least {SECRET_BYTES_MIN} bytes in Base64, as from `openssl rand -base64 32`"))?;
        let trust = || client_config(&|_| None).map_err(io::Error::other);
        let client = Client::new(
            Box::new(trust),
            Limits { connect: timeout, silence: timeout, response_bytes: RESPONSE_BYTES_MAX },
        );
        Ok(Self {
            url,
            key: hmac::Key::new(hmac::HMAC_SHA256, &secret),
            timeout,
            net: Environment::default().net,
            client,
        })
    }

    /// Posts the value of a record, with its key and its headers as HTTP headers. Its id is the same in each attempt of this group.
    ///
    /// # Errors
    /// There is no response with a status of 2xx in time.
    pub async fn post(
        &self,
        group: &str,
        (record, attempt): (&ConsumedRecord, i16),
        now_s: i64,
    ) -> Result<(), Refusal> {
        let ConsumedRecord { partition, offset, timestamp, key, value, headers, .. } = record;
        let refusal = |why: String| Refusal { why, status: None, retry_after: None };
        // With the timestamp, a topic that was created again has other ids.
        let place = digest::digest(
            &digest::SHA256,
            format!("{partition} {offset} {timestamp} {group}").as_bytes(),
        );
        let (id, body) = (
            format!("msg_{}", hex::encode(&place.as_ref()[..16])),
            // The libraries for Standard Webhooks parse the body of a tombstone too.
            value.clone().unwrap_or(Bytes::from_static(b"null")),
        );
        let is_json = str::from_utf8(&body).is_ok_and(kalda_json::is_valid);
        let mut request = Request::post(&self.url)
            .header(
                CONTENT_TYPE,
                if is_json { "application/json" } else { "application/octet-stream" },
            )
            .header("webhook-timestamp", now_s)
            .header("webhook-signature", self.signature(&id, now_s, &body))
            .header("webhook-id", id)
            .header("kalda-attempt", attempt);
        if let Some(key) = key {
            request = request.header("kalda-key", percent_encode(key, IN_VALUES).to_string());
        }
        for (name, value) in headers {
            let value = percent_encode(value.as_deref().unwrap_or_default(), IN_VALUES);
            request = request.header(
                format!("kalda-header-{}", percent_encode(name, IN_NAMES)),
                value.to_string(),
            );
        }
        let request = request.body(Whole::new(body)).map_err(|error| refusal(error.to_string()))?;
        let response = tokio::time::timeout(
            self.timeout,
            Box::pin(self.client.send_for_head(&*self.net, request)),
        )
        .await;
        let response = response
            .map_err(|_| refusal("no response in time".to_owned()))?
            .map_err(|failure| refusal(failure.to_string()))?;
        if response.status().is_success() {
            return Ok(());
        }
        let retry_after = response
            .headers()
            .get(RETRY_AFTER)
            .and_then(|value| retry_after(value.to_str().ok()?, now_s));
        Err(Refusal {
            why: format!("the receiver responds with {}", response.status()),
            status: Some(response.status()),
            retry_after,
        })
    }

    fn signature(&self, id: &str, now_s: i64, body: &Bytes) -> String {
        let mut signer = hmac::Context::with_key(&self.key);
        signer.update(format!("{id}.{now_s}.").as_bytes());
        signer.update(body);
        format!("v1,{}", STANDARD.encode(signer.sign()))
    }
}

/// Seconds, or a date: <https://www.rfc-editor.org/rfc/rfc9110#name-retry-after>
fn retry_after(text: &str, now_s: i64) -> Option<Duration> {
    let of_date = || {
        httpdate::parse_http_date(text)
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()?
            .as_secs()
            .checked_sub(now_s.unsigned_abs())
    };
    Some(Duration::from_secs(text.trim().parse().ok().or_else(of_date)?).min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_that_of_the_reference_libraries() {
        let webhook = Webhook::new(
            "http://localhost",
            "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n",
            Duration::ZERO,
        )
        .unwrap();
        let signature = webhook.signature(
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            1_614_265_330,
            &r#"{"test": 2432232314}"#.into(),
        );
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_receiver_names_seconds_or_a_date() {
        let seconds = |text| retry_after(text, 784_111_770).map(|pause| pause.as_secs());
        assert_eq!(
            ["5", "Sun, 06 Nov 1994 08:49:37 GMT", "Sun Nov  6 08:49:37 1994", "999999", "soon"]
                .map(seconds),
            [Some(5), Some(7), Some(7), Some(3_600), None]
        );
    }

    #[test]
    fn a_secret_may_have_several_lines_and_no_padding() {
        let (long, short) = (STANDARD.encode([7; 64]), STANDARD_NO_PAD.encode([7; 32]));
        for secret in [format!("{}\n{}\n", &long[..64], &long[64..]), short] {
            assert!(Webhook::new("http://localhost", &secret, Duration::ZERO).is_ok(), "{secret}");
        }
    }
}
