//! Translates the options of Strimzi's OAuth library into Kafka's settings. An option that Kalda does not know or
//! cannot honour is an error, because it may be a check.
//!
//! <https://github.com/strimzi/strimzi-kafka-oauth#configuring-the-token-validation>

use std::collections::BTreeMap;

use super::ALLOWED_URLS;
use super::jwt::{Claim, GROUPS_CLAIM, GROUPS_DELIMITER, Rules};
use crate::Lookup;
use crate::jaas::JaasConfig;

/// The value of `sasl.server.callback.handler.class` that checks tokens.
pub const VALIDATOR: &str = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";
/// The value of `sasl.login.callback.handler.class` that gets tokens.
pub const LOGIN: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";
/// Not a setting of Kafka: the seconds after which keys are dropped if they cannot be read again.
pub const KEYS_EXPIRY: &str = "oauth.jwks.expiry.seconds";
/// Nor is this: the seconds between two reads of the keys that tokens with unknown keys cause.
pub const KEYS_PAUSE: &str = "oauth.jwks.refresh.min.pause.seconds";
/// The token with which a listener gets the keys, as Kubernetes demands.
pub const KEYS_TOKEN: &str = "oauth.server.bearer.token";
/// A file with that token. It comes first.
pub const KEYS_TOKEN_FILE: &str = "oauth.server.bearer.token.location";

const TRANSLATED: &[&str] = &[
    "oauth.access.token",
    "oauth.access.token.is.jwt",
    "oauth.access.token.location",
    "oauth.audience",
    "oauth.check.access.token.type",
    "oauth.check.audience",
    "oauth.check.issuer",
    "oauth.client.id",
    "oauth.client.secret",
    "oauth.fallback.username.claim",
    "oauth.fallback.username.prefix",
    "oauth.groups.claim",
    "oauth.groups.claim.delimiter",
    "oauth.jwks.endpoint.uri",
    KEYS_EXPIRY,
    KEYS_PAUSE,
    KEYS_TOKEN,
    KEYS_TOKEN_FILE,
    "oauth.jwks.refresh.seconds",
    "oauth.scope",
    "oauth.ssl.endpoint.identification.algorithm",
    "oauth.ssl.truststore.certificates",
    "oauth.ssl.truststore.location",
    "oauth.ssl.truststore.password",
    "oauth.ssl.truststore.type",
    "oauth.token.endpoint.uri",
    "oauth.username.claim",
    "oauth.username.prefix",
    "oauth.valid.issuer.uri",
];

/// They tune the library, and let nobody in or out.
const WITHOUT_EFFECT: &[&str] = &[
    "oauth.config.id",
    "oauth.connect.timeout.seconds",
    "oauth.crypto.provider.bouncycastle",
    "oauth.crypto.provider.bouncycastle.position",
    "oauth.enable.metrics",
    "oauth.fail.fast",
    "oauth.http.retries",
    "oauth.http.retry.pause.millis",
    "oauth.include.accept.header",
    "oauth.jwks.ignore.key.use",
    "oauth.max.token.expiry.seconds",
    "oauth.read.timeout.seconds",
    "oauth.ssl.secure.random.implementation",
    "unsecuredLoginStringClaim_sub",
];

/// What to do instead, and the options.
const REFUSED: &[(&str, &[&str])] = &[
    (
        "Kalda checks tokens by their signature. Set oauth.jwks.endpoint.uri",
        &[
            "oauth.introspection.endpoint.uri",
            "oauth.userinfo.endpoint.uri",
            "oauth.valid.token.type",
            "oauth.tokens.not.jwt",
        ],
    ),
    (
        "Kalda has no JSONPath filters or functions. Use oauth.groups.claim, and ACLs for Group:NAME",
        &["oauth.custom.claim.check", "oauth.force.jsonpath.username.extraction"],
    ),
    (
        "Kalda gets a token with oauth.client.secret, or from oauth.access.token.location",
        &[
            "oauth.client.assertion",
            "oauth.client.assertion.location",
            "oauth.client.credentials.grant.type",
            "oauth.password.grant.username",
            "oauth.refresh.token",
            "oauth.refresh.token.location",
        ],
    ),
];

/// The names of the options that decide something. Strimzi also reads each from the environment.
pub(crate) fn option_names() -> impl Iterator<Item = &'static str> {
    TRANSLATED.iter().chain(REFUSED.iter().flat_map(|(_, names)| *names)).copied()
}

/// The options of one listener or client.
pub struct Options(BTreeMap<&'static str, String>);

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Options {
    /// As in Strimzi, what `property` returns for the whole process comes before the JAAS text.
    ///
    /// # Errors
    /// An option is unknown, or Kalda cannot honour it.
    pub fn read(jaas: Option<&JaasConfig>, property: Lookup<'_>) -> Result<Self, String> {
        let is_known =
            |name: &&str| WITHOUT_EFFECT.contains(name) || option_names().any(|it| it == *name);
        if let Some(name) =
            jaas.into_iter().flat_map(JaasConfig::option_names).find(|name| !is_known(name))
        {
            return Err(format!("sasl.jaas.config: Kalda does not know the option {name}"));
        }
        let value = |name| property(name).or_else(|| Some(jaas?.option(name)?.to_owned()));
        let options = Self(option_names().filter_map(|name| Some((name, value(name)?))).collect());
        for (instead, names) in REFUSED {
            if let Some(name) =
                names.iter().find(|name| options.get(name).is_some_and(|it| it != "false"))
            {
                return Err(format!("{name} would have no effect: {instead}"));
            }
        }
        Ok(options)
    }

    /// The value of an option, unless it is empty.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn flag(&self, name: &str, default: bool) -> Result<bool, String> {
        match self.get(name).map(str::to_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(other) => Err(format!("{name}: {other} is neither true nor false")),
        }
    }

    /// The value that the options give to a setting of Kafka.
    #[must_use]
    pub fn setting(&self, name: &str) -> Option<String> {
        let own = |option| self.get(option).map(str::to_owned);
        let token_url = || {
            own("oauth.access.token.location")
                .map(|path| {
                    format!(
                        "file://{}",
                        std::path::absolute(&path).map_or(path, |it| it.display().to_string())
                    )
                })
                .or_else(|| own("oauth.token.endpoint.uri"))
        };
        match name.strip_prefix("sasl.oauthbearer.").unwrap_or(name) {
            "jwks.endpoint.url" => own("oauth.jwks.endpoint.uri"),
            "jwks.endpoint.refresh.ms" => {
                Some(format!("{}000", self.get("oauth.jwks.refresh.seconds").unwrap_or("300")))
            }
            KEYS_EXPIRY => own(KEYS_EXPIRY).or_else(|| Some("360".to_owned())),
            KEYS_PAUSE => own(KEYS_PAUSE),
            "expected.issuer" => own("oauth.valid.issuer.uri"),
            "token.endpoint.url" => token_url(),
            "client.credentials.client.id" => own("oauth.client.id"),
            "client.credentials.client.secret" => own("oauth.client.secret"),
            "scope" => own("oauth.scope"),
            // Strimzi has no list of allowed URLs.
            ALLOWED_URLS => Some(
                Vec::from_iter(own("oauth.jwks.endpoint.uri").into_iter().chain(token_url()))
                    .join(","),
            ),
            _ if name == GROUPS_CLAIM => own("oauth.groups.claim"),
            _ if name == GROUPS_DELIMITER => own("oauth.groups.claim.delimiter"),
            _ => None,
        }
    }

    /// A setting `ssl.*` for the connection to the issuer.
    pub(super) fn tls_setting(&self, name: &str) -> Option<String> {
        self.0.get(&*format!("oauth.{name}")).cloned()
    }

    /// What a token must contain. `setting` has Kafka's settings of the listener, which apply where no option does.
    ///
    /// # Errors
    /// An option is missing or wrong.
    pub fn rules(&self, setting: Lookup<'_>) -> Result<Rules, String> {
        let needed = |name, because| {
            self.get(name)
                .map(str::to_owned)
                .ok_or_else(|| format!("{name} must be set, {because}"))
        };
        if !self.flag("oauth.access.token.is.jwt", true)? {
            return Err("oauth.access.token.is.jwt: Kalda accepts only signed tokens".to_owned());
        }
        needed("oauth.jwks.endpoint.uri", "because Kalda accepts only signed tokens")?;
        if self.flag("oauth.check.issuer", true)? {
            needed("oauth.valid.issuer.uri", "unless oauth.check.issuer is false")?;
        }
        let audience = self
            .flag("oauth.check.audience", false)?
            .then(|| needed("oauth.client.id", "because it is the audience"))
            .transpose()?;
        let rules = Rules::from_settings(|name| match name {
            "sasl.oauthbearer.allow.unverified.issuer"
            | "sasl.oauthbearer.allow.unverified.audience" => Some("true".to_owned()),
            "sasl.oauthbearer.expected.audience" if audience.is_some() => audience.clone(),
            _ => self.setting(name).or_else(|| setting(name)),
        });
        let rules =
            rules.map_err(|error| error.to_string().replace(GROUPS_CLAIM, "oauth.groups.claim"))?;
        Ok(Rules {
            subject_claims: self.subject_claims()?.unwrap_or_else(|| rules.subject_claims.clone()),
            needs_issue_time: false,
            needs_bearer_type: self.flag("oauth.check.access.token.type", true)?,
            ..rules
        })
    }

    fn subject_claims(&self) -> Result<Option<Vec<(Claim, String)>>, String> {
        let mut all = Vec::new();
        for kind in ["oauth.username", "oauth.fallback.username"] {
            let (path, prefix) =
                (self.get(&format!("{kind}.claim")), self.get(&format!("{kind}.prefix")));
            let Some(path) = path else {
                prefix.map_or(Ok(()), |_| Err(format!("{kind}.prefix needs {kind}.claim")))?;
                continue;
            };
            if all.is_empty() && kind != "oauth.username" {
                return Err(format!("{kind}.claim needs oauth.username.claim"));
            }
            let claim =
                if path.starts_with('[') { Claim::parse(path) } else { Some(Claim::named(path)) };
            let claim = claim.ok_or_else(|| {
                format!("{kind}.claim must be a name, or a path such as ['user'].['name']")
            })?;
            all.push((claim, prefix.unwrap_or_default().to_owned()));
        }
        Ok(Some(all).filter(|all| !all.is_empty()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::JvmProperties;

    fn rules(options: &str, variables: &[(&str, &str)]) -> Result<Rules, String> {
        let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
        let jaas =
            format!("{module} required oauth.jwks.endpoint.uri=\"https://i/keys\" {options};")
                .parse()
                .unwrap();
        let jvm = JvmProperties::of(|name| {
            variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned())
        });
        Options::read(Some(&jaas), &|name| jvm.get(name).map(str::to_owned))?.rules(&|_| None)
    }

    #[test]
    fn the_options_become_rules() {
        let options = r#"oauth.valid.issuer.uri="a" oauth.check.audience="yes" oauth.client.id="kafka" oauth.fail.fast="false"
            oauth.username.claim="['user'].['name']" oauth.fallback.username.claim="client_id" oauth.fallback.username.prefix="app-"
            oauth.groups.claim="$.realm_access.roles""#;
        let rules = rules(options, &[("OAUTH_VALID_ISSUER_URI", "b")]).unwrap();
        assert_eq!(
            (rules.issuer.as_deref(), &*rules.audiences.join(","), rules.needs_bearer_type),
            (Some("b"), "kafka", true)
        );
        assert_eq!(
            rules.subject(&json!({"user": {"name": "alice"}, "client_id": "c"})).unwrap(),
            "alice"
        );
        assert_eq!(rules.subject(&json!({"sub": "1", "client_id": "c"})).unwrap(), "app-c");
        assert_eq!(rules.subject(&json!({"sub": "1"})), None);
        assert_eq!(rules.groups_claim.unwrap().0.to_string(), "realm_access.roles");
    }

    #[test]
    fn a_check_that_would_not_happen_is_an_error() {
        let unchecked = r#"oauth.check.issuer="false""#;
        assert_eq!(rules(unchecked, &[]).unwrap().issuer, None);
        assert!(rules("", &[]).unwrap_err().starts_with("oauth.valid.issuer.uri must be set"));
        for (option, value) in [
            ("oauth.check.audiance", "true"),
            ("oauth.check.audience", "maybe"),
            ("oauth.custom.claim.check", "@.org == 'a'"),
            ("oauth.introspection.endpoint.uri", "https://i"),
            ("oauth.groups.claim", "$.groups[?(@.a)]"),
            ("oauth.fallback.username.claim", "sub"),
            ("oauth.username.prefix", "a"),
        ] {
            let error = rules(&format!("{unchecked} {option}=\"{value}\""), &[]).unwrap_err();
            assert!(error.contains(option), "{error}");
        }
        for variable in
            [("OAUTH_CUSTOM_CLAIM_CHECK", "@.a"), ("KAFKA_OPTS", "-Doauth.custom.claim.check=@.a")]
        {
            assert!(
                rules(unchecked, &[variable]).unwrap_err().starts_with("oauth.custom.claim.check")
            );
        }
    }
}
