//! The token for Amazon MSK: a URL with a signature of version 4, in Base64.
//!
//! <https://github.com/aws/aws-msk-iam-sasl-signer-python>. The signer of `object_store` signs such URLs only for S3.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kalda_bucket::{AwsAccount, AwsKeys};
use kalda_env::{Clock as _, SystemClock};
use kalda_model::WallMs;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};

use crate::bootstrap::HostPort;
use crate::config::ConfigError;
use crate::connection::{Token, Tokens};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const USER_AGENT: &str = concat!("kalda/", env!("CARGO_PKG_VERSION"));

/// Signs a new token for each login, so that it has the current keys of a role.
pub(super) fn signer(
    profile: Option<&str>,
    variables: &BTreeMap<String, String>,
    servers: &[HostPort],
) -> Result<Tokens, ConfigError> {
    let region = servers.iter().find_map(|server| region_of(&server.host));
    let account = AwsAccount::find(profile, variables, region)
        .map_err(|error| ConfigError::new(format!("no login with IAM is possible: {error}")))?;
    let account = Arc::new(account);
    Ok(Tokens::new(move || {
        let account = Arc::clone(&account);
        async move {
            let keys = account.keys().await?;
            let url = signed_url(&keys, &account.region, SystemClock::new().wall_ms());
            Ok(Token::new(token(&url, USER_AGENT)))
        }
    }))
}

/// The region in a name such as `b-1.shop.c2.kafka.eu-west-1.amazonaws.com`.
fn region_of(host: &str) -> Option<&str> {
    let mut labels = host.rsplit_once(".amazonaws.com")?.0.rsplit('.');
    labels.next().filter(|_| matches!(labels.next(), Some("kafka" | "kafka-serverless")))
}

fn token(url: &str, user_agent: &str) -> String {
    URL_SAFE_NO_PAD.encode(format!("{url}&User-Agent={}", escaped(user_agent)))
}

/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/create-signed-request.html>
fn signed_url(keys: &AwsKeys, region: &str, now: WallMs) -> String {
    let digits: String = now.as_text().chars().filter(char::is_ascii_digit).collect();
    let (day, host) = (&digits[..8], format!("kafka.{region}.amazonaws.com"));
    let time = format!("{day}T{}Z", &digits[8..14]);
    let scope = format!("{day}/{region}/kafka-cluster/aws4_request");
    let credential = escaped(&format!("{}/{scope}", keys.id));
    let begin = format!(
        "Action=kafka-cluster%3AConnect&X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={credential}&X-Amz-Date={time}&X-Amz-Expires=900"
    );
    let session = keys.token.as_ref().map(|it| format!("&X-Amz-Security-Token={}", escaped(it)));
    let (session, headers) = (session.unwrap_or_default(), "&X-Amz-SignedHeaders=host");
    // The signature covers the parameters in the order of their names.
    let request = format!("GET\n/\n{begin}{session}{headers}\nhost:{host}\n\nhost\n{}", hash(""));
    let text = format!("{ALGORITHM}\n{time}\n{scope}\n{}", hash(&request));
    let sign = |key: Vec<u8>, part: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
    };
    let key = scope.split('/').fold(format!("AWS4{}", keys.secret).into_bytes(), sign);
    format!(
        "https://{host}/?{begin}{headers}{session}&X-Amz-Signature={}",
        hex::encode(sign(key, &text))
    )
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn hash(text: &str) -> String {
    hex::encode(digest::digest(&digest::SHA256, text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use kalda_security::sasl::ClientCredentials;

    use super::*;

    /// From `generate_auth_token_from_credentials_provider` of AWS's signer for Python 1.0.2, at 2026-03-01T07:08:09Z.
    const OF_AWS: &str = "aHR0cHM6Ly9rYWZrYS5ldS13ZXN0LTEuYW1hem9uYXdzLmNvbS8_QWN0aW9uPWthZmthLWNsdXN0ZXIlM0FDb25uZWN0JlgtQW16LUFsZ29yaXRobT1BV1M0LUhNQUMtU0hBMjU2JlgtQW16LUNyZWRlbnRpYWw9QUtJRE1BREVVUCUyRjIwMjYwMzAxJTJGZXUtd2VzdC0xJTJGa2Fma2EtY2x1c3RlciUyRmF3czRfcmVxdWVzdCZYLUFtei1EYXRlPTIwMjYwMzAxVDA3MDgwOVomWC1BbXotRXhwaXJlcz05MDAmWC1BbXotU2lnbmVkSGVhZGVycz1ob3N0JlgtQW16LVNlY3VyaXR5LVRva2VuPW1hZGUlMkZ1cCUyQnRva2VuJTNEJlgtQW16LVNpZ25hdHVyZT0xYTMyNzJiMzM2NzhmMTdlMjI4YzhmNTRkZWJkMTEyNWQ3NTUzNWQxMTU3NDRkMmVlMjU0MWY2NzVhZTc3MjU1JlVzZXItQWdlbnQ9YXdzLW1zay1pYW0tc2FzbC1zaWduZXItcHl0aG9uJTJGMS4wLjI";

    #[test]
    fn a_token_is_that_of_the_signer_of_aws() {
        let url = |token: Option<&str>| {
            let (id, secret) = ("AKIDMADEUP".to_owned(), "made/up+secret".to_owned());
            let keys = AwsKeys { id, secret, token: token.map(str::to_owned) };
            signed_url(&keys, "eu-west-1", WallMs(1_772_348_889_500))
        };
        let temporary = url(Some("made/up+token="));
        assert_eq!(token(&temporary, "aws-msk-iam-sasl-signer-python/1.0.2"), OF_AWS);
        let signature = "cb5401688fbc3bc05680a583307d85d8e852ec89d7bb35845146a35b633e82fa";
        assert!(url(None).ends_with(&format!("=host&X-Amz-Signature={signature}")));
    }

    #[test]
    fn the_name_of_a_broker_has_its_region() {
        for (host, region) in [
            ("b-1.shop.x.c2.kafka.eu-west-1.amazonaws.com", Some("eu-west-1")),
            ("boot-x.c1.kafka-serverless.us-east-2.amazonaws.com", Some("us-east-2")),
            ("b-1.shop.x.c2.kafka.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("shop.eu-west-1.elb.amazonaws.com", None),
            ("kafka.example.com", None),
        ] {
            assert_eq!(region_of(host), region, "{host}");
        }
    }

    #[tokio::test]
    async fn each_login_signs_with_the_current_keys() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let variables = [
            ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap()),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let write = |id: &str| {
            let keys = format!("aws_access_key_id={id}\naws_secret_access_key=s");
            std::fs::write(&file, format!("[old]\nregion=eu-north-1\n{keys}")).unwrap();
        };
        write("FIRST");
        assert!(signer(None, &variables, &[]).unwrap_err().to_string().contains("AWS_REGION"));
        let tokens = signer(Some("old"), &variables, &[]).unwrap();
        for id in ["FIRST", "SECOND"] {
            write(id);
            let Ok(ClientCredentials::Bearer { token }) = tokens.credentials(0).await else {
                panic!("there is no token")
            };
            let url = String::from_utf8(URL_SAFE_NO_PAD.decode(token).unwrap()).unwrap();
            assert!(
                url.contains(&format!("={id}%2F")) && url.contains("kafka.eu-north-1."),
                "{url}"
            );
        }
    }
}
