//! The settings for Amazon MSK with IAM, as <https://github.com/aws/aws-msk-iam-auth> defines them.
//!
//! That library has two mechanisms. This client logs in with OAUTHBEARER for both, as AWS's signers for other
//! languages than Java do.

#[cfg(feature = "msk")]
mod token;

use kalda_model::CollectTree as _;
use kalda_security::SecurityProtocol;
use kalda_security::jaas::{JaasConfig, LoginModule};

use super::{ConfigError, Properties};
use crate::bootstrap::HostPort;
use crate::connection::Tokens;

const JAAS: &str = "sasl.jaas.config";
const MODULE: &str = "software.amazon.msk.auth.iam.IAMLoginModule";
const BEARER_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const HANDLER: &str = "software.amazon.msk.auth.iam.IAMClientCallbackHandler";
const BEARER_HANDLER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
const CLASSES: [&str; 3] =
    ["sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.login.class"];
const PROFILE: &str = "awsProfileName";

/// A login with IAM.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Iam {
    profile: Option<String>,
}

impl Iam {
    /// `None` if the settings ask for another login.
    pub(super) fn read(properties: &Properties) -> Result<Option<Self>, ConfigError> {
        let value = |name| properties.get(name).map(str::trim).filter(|it| !it.is_empty());
        let is_iam = match value("sasl.mechanism") {
            Some("AWS_MSK_IAM") => true,
            Some("OAUTHBEARER") => CLASSES.iter().any(|it| value(it) == Some(BEARER_HANDLER)),
            _ => false,
        };
        let refuse = |why: String| Err(ConfigError::new(why));
        match value("security.protocol").and_then(|it| it.parse().ok()).filter(|_| is_iam) {
            Some(SecurityProtocol::SaslSsl) => {}
            // Whoever reads a token can log in with it to every cluster of the region.
            Some(SecurityProtocol::SaslPlaintext) => {
                return refuse("a login with IAM needs security.protocol=SASL_SSL".to_owned());
            }
            _ => return Ok(None),
        }
        for name in CLASSES {
            let is_foreign = |class: &&str| {
                ![HANDLER, BEARER_HANDLER].contains(class)
                    && !class.starts_with("org.apache.kafka.")
            };
            if let Some(class) = value(name).filter(is_foreign) {
                return refuse(format!(
                    "{name}: {class} would not be used, because Kalda runs no Java classes. Remove the setting."
                ));
            }
        }
        // Both modules have the same options.
        let text = value(JAAS).map(|it| it.replacen(MODULE, BEARER_MODULE, 1));
        let jaas = text.map(|it| it.parse::<JaasConfig>()).transpose();
        let jaas = jaas.map_err(|error| ConfigError::new(format!("{JAAS}: {error}")))?;
        let Some(jaas) = jaas.filter(|it| it.module == LoginModule::OAuthBearer) else {
            return refuse(format!("a login with IAM needs {JAAS}={MODULE} required;"));
        };
        // To go on could log in as another principal than the user has chosen.
        if let Some(name) = jaas.option_names().find(|name| *name != PROFILE) {
            return refuse(format!(
                "{JAAS}: Kalda does not support the option {name}, but only {PROFILE}. Remove it. For a role, give this process the credentials of that role."
            ));
        }
        Ok(Some(Self { profile: jaas.option(PROFILE).map(str::to_owned) }))
    }

    /// Signs with the credentials of this process.
    #[cfg(feature = "msk")]
    pub(super) fn tokens(self, servers: &[HostPort]) -> Result<Tokens, ConfigError> {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        token::signer(self.profile.as_deref(), &variables.collect_tree(), servers)
    }

    #[cfg(not(feature = "msk"))]
    pub(super) fn tokens(self, _: &[HostPort]) -> Result<Tokens, ConfigError> {
        let Self { profile: _unused } = self;
        Err(ConfigError::new(
            "this program was built without AWS_MSK_IAM: enable the feature `msk` of kalda-client",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(more: &str) -> Result<Option<Iam>, String> {
        let text = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n{JAAS}={MODULE} required;\n{}={HANDLER}\n{more}",
            CLASSES[0]
        );
        Iam::read(&Properties::parse(&text)).map_err(|error| error.to_string())
    }

    #[test]
    fn both_forms_of_the_settings_log_in_with_iam() {
        assert_eq!(read(""), Ok(Some(Iam { profile: None })));
        let bearer = format!(
            "sasl.mechanism=OAUTHBEARER\n{JAAS}={BEARER_MODULE} required {PROFILE}=\"old\";"
        );
        let handlers = format!("{}={BEARER_HANDLER}\n{}={BEARER_HANDLER}", CLASSES[0], CLASSES[1]);
        let chosen = Iam { profile: Some("old".to_owned()) };
        assert_eq!(read(&format!("{bearer}\n{handlers}")), Ok(Some(chosen)));
        assert_eq!(read(&bearer), Ok(None));
        assert_eq!(read("security.protocol=SSL"), Ok(None));
    }

    #[test]
    fn what_would_have_no_effect_is_refused() {
        for (more, words) in [
            (&*format!("{JAAS}={MODULE} required awsRoleArn=\"hunter2\";"), "option awsRoleArn"),
            (&format!("{JAAS}={MODULE} required awsProfile=hunter2;"), "option awsProfile,"),
            (&format!("{JAAS}="), "needs sasl.jaas.config="),
            ("sasl.login.class=com.example.Mine", "com.example.Mine would not be used"),
            ("security.protocol=SASL_PLAINTEXT", "needs security.protocol=SASL_SSL"),
        ] {
            let error = read(more).unwrap_err();
            assert!(error.contains(words) && !error.contains("hunter2"), "{error}");
        }
    }
}
