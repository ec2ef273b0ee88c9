//! The keys that verify signed tokens, from `sasl.oauthbearer.jwks.endpoint.url`: read at the start,
//! then regularly, and early when a token names an unknown key. A thread of its own reads them, so no
//! event loop waits for an issuer.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use kalda_client::http;
use kalda_net::Net;
use kalda_net::task::spawn;
use kalda_security::file_url;
use kalda_security::jaas::JaasConfig;
use kalda_security::sasl::jwt::{Bearer, InvalidToken, KeySet, Rules};
use kalda_security::sasl::{check_url, issuer_tls_with, strimzi};
use parking_lot::RwLock;
use rustls::ClientConfig;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::node::start_error::StartError;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The keys of one listener's issuer.
#[derive(Debug)]
pub(super) struct SigningKeys {
    url: String,
    pub(super) tls: Option<Arc<ClientConfig>>,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`
    refresh: Duration,
    /// `sasl.oauthbearer.jwks.endpoint.retry.backoff.ms` and `….max.ms`
    retry: (Duration, Duration),
    /// With Strimzi's options: how long keys stay in use while they cannot be read again.
    expiry: Option<Duration>,
    keys: RwLock<Arc<KeySet>>,
    /// The shortest time between two early reads: every client can send unknown key ids.
    early_pause: Duration,
    login: Login,
    is_wanted: Notify,
}

/// How a listener logs in to get the keys.
struct Login {
    token: Option<String>,
    file: Option<String>,
}

impl Login {
    /// Reads the file each time, because Kubernetes renews it.
    fn token(&self) -> Result<Option<String>, String> {
        let Some(path) = &self.file else { return Ok(self.token.clone()) };
        let text = std::fs::read_to_string(path);
        text.map(Some).map_err(|error| format!("{}: {path}: {error}", strimzi::KEYS_TOKEN_FILE))
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("file", &self.file).finish_non_exhaustive()
    }
}

impl SigningKeys {
    /// Reads the settings of a listener, and the keys if they are in a file.
    pub(super) fn load(
        setting: &dyn Fn(&str) -> Option<String>,
        options: (Option<&JaasConfig>, Option<&strimzi::Options>),
    ) -> Result<Self, String> {
        let url = setting(URL).ok_or_else(|| {
            format!("{URL} must be set for OAUTHBEARER: unsigned tokens are never accepted")
        })?;
        check_url(URL, &url, setting).map_err(|error| error.to_string())?;
        let time = |name: &str, default_ms: u64| {
            let ms = setting(name).map_or(Ok(default_ms), |value| value.trim().parse());
            ms.map(|ms| Duration::from_millis(ms.max(1)))
                .map_err(|_| format!("{name}: not a number"))
        };
        let keys = match file_url(&url) {
            Some(path) => read_file(path).map_err(|error| format!("{URL}: {error}"))?,
            None => KeySet::default(),
        };
        let option = |name| options.1?.get(name).map(str::to_owned);
        let login =
            Login { token: option(strimzi::KEYS_TOKEN), file: option(strimzi::KEYS_TOKEN_FILE) };
        login.token()?;
        Ok(Self {
            tls: issuer_tls_with(&url, options, setting).map_err(|error| error.to_string())?,
            url,
            refresh: time("sasl.oauthbearer.jwks.endpoint.refresh.ms", 3_600_000)?,
            retry: (
                time("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", 100)?,
                time("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", 10_000)?,
            ),
            expiry: options
                .1
                .map(|_| time(strimzi::KEYS_EXPIRY, 0))
                .transpose()?
                .map(|it| it.saturating_mul(1000)),
            keys: RwLock::new(Arc::new(keys)),
            early_pause: time(strimzi::KEYS_PAUSE, 1)?.saturating_mul(1000),
            login,
            is_wanted: Notify::new(),
        })
    }

    /// Verifies a token. If its key is unknown, the keys are read again, and a later attempt of the
    /// client may succeed.
    pub(super) fn verify(
        &self,
        rules: &Rules,
        token: &str,
        now_ms: i64,
    ) -> Result<Bearer, InvalidToken> {
        let keys = Arc::clone(&self.keys.read());
        let verified = rules.verify(&keys, token, now_ms);
        if matches!(verified, Err(InvalidToken::UnknownKey(_))) {
            self.is_wanted.notify_one();
        }
        verified
    }

    async fn read_again(&self, net: &dyn Net) -> Result<(), String> {
        let keys = match file_url(&self.url) {
            Some(path) => read_file(path)?,
            None => {
                let text = match self.login.token()? {
                    Some(token) => {
                        http::get_with_token(net, &self.url, self.tls.as_ref(), token.trim()).await
                    }
                    None => http::get(net, &self.url, self.tls.as_ref()).await,
                };
                let text = text.map_err(|error| error.to_string())?;
                text.parse::<KeySet>().map_err(|error| format!("{}: {error}", self.url))?
            }
        };
        *self.keys.write() = Arc::new(keys);
        Ok(())
    }

    /// Reads the keys again and again. The old ones stay in use after a failure, until their expiry.
    async fn keep_fresh(&self, net: &dyn Net, first: Result<(), String>) {
        let (retry, retry_max) = self.retry;
        let mut outcome = first;
        let (mut failures, mut read_at) = (0_u32, Instant::now());
        let mut early_at: Option<Instant> = None;
        loop {
            let pause = match &outcome {
                Ok(()) => {
                    (failures, read_at) = (0, Instant::now());
                    self.refresh
                }
                Err(problem) => {
                    failures += 1;
                    if failures == 1 {
                        tracing::warn!("the keys for signed tokens cannot be read: {problem}");
                    }
                    if self.expiry.is_some_and(|expiry| read_at.elapsed() >= expiry) {
                        *self.keys.write() = Arc::default();
                    }
                    retry.saturating_mul(1 << failures.min(10)).min(retry_max)
                }
            };
            // An unknown key within the pause is not forgotten: its read follows the pause.
            let rest =
                early_at.map_or(Duration::ZERO, |at| self.early_pause.saturating_sub(at.elapsed()));
            let early = async {
                tokio::time::sleep(rest).await;
                self.is_wanted.notified().await;
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = early => early_at = Some(Instant::now()),
            }
            outcome = self.read_again(net).await;
        }
    }
}

fn read_file(path: &str) -> Result<KeySet, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    text.parse().map_err(|error| format!("{path}: {error}"))
}

/// Starts the thread for all listeners, if one of them accepts signed tokens. Returns after the first
/// attempt to read the keys, so that the first clients are not refused.
pub(crate) fn keep_fresh(cluster: &Arc<Cluster>) -> Result<Option<JoinHandle<()>>, StartError> {
    let mechanisms = cluster.listeners.iter().flat_map(|bound| &bound.security.mechanisms);
    let all: Vec<_> = mechanisms.filter_map(|enabled| enabled.signing_keys()).collect();
    if all.is_empty() {
        return Ok(None);
    }
    let failed = |error| StartError(format!("cannot start a thread for signing keys: {error}"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let (sender, is_read) = std::sync::mpsc::channel();
    let cluster = Arc::clone(cluster);
    let run = move || {
        runtime.block_on(async {
            for keys in all {
                let first = keys.read_again(&*cluster.node.net).await;
                let net = Arc::clone(&cluster.node.net);
                spawn(async move { keys.keep_fresh(&*net, first).await });
            }
            drop(sender);
            cluster.node.stopping().await;
        });
    };
    let thread = std::thread::Builder::new().name("kalda-keys".to_owned()).spawn(run);
    // Fails when the sender is dropped, which is the event.
    let _read = is_read.recv() as Result<(), _>;
    thread.map(Some).map_err(failed)
}

#[cfg(test)]
mod tests {
    use kalda_security::sasl::ALLOWED_URLS;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stale_token_delays_a_new_key_by_one_second() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let publish = |id: &str| {
            let key =
                serde_json::json!({"kty": "OKP", "crv": "Ed25519", "kid": id, "x": "A".repeat(43)});
            std::fs::write(&file, format!(r#"{{"keys":[{key}]}}"#)).unwrap();
        };
        publish("old");
        let url = format!("file://{}", file.path().display());
        let setting = |name: &str| {
            ([URL, ALLOWED_URLS].contains(&name) || name.contains("expected")).then(|| url.clone())
        };
        let keys = Arc::new(SigningKeys::load(&setting, (None, None)).unwrap());
        let (own, rules) = (Arc::clone(&keys), Rules::from_settings(setting).unwrap());
        spawn(async move { own.keep_fresh(&kalda_net::DirectNet, Ok(())).await });
        // The header is {"alg":"EdDSA","kid":"new"}.
        let token = "eyJhbGciOiJFZERTQSIsImtpZCI6Im5ldyJ9.e30.AAAA";
        for _ in 0..3 {
            assert!(matches!(keys.verify(&rules, token, 0), Err(InvalidToken::UnknownKey(_))));
            tokio::time::sleep(Duration::from_millis(400)).await;
            publish("new");
        }
        assert_eq!(keys.verify(&rules, token, 0), Err(InvalidToken::Signature));
    }
}
