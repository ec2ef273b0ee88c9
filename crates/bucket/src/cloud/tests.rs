//! Logins and failures, against a server on loopback. Every test names that server as the store
//! and as the source of instance roles, and none reads the environment of the process.

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;

const KEYS: &[(&str, &str)] = &[("access_key_id", "OPTION"), ("secret_access_key", "hunter2")];
const ROLE: &str = r#"{"AccessKeyId":"ROLE","SecretAccessKey":"s","Token":"role-token",
    "Expiration":"2999-01-01T00:00:00Z"}"#;

struct Server {
    url: String,
    /// The head of each request.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Sends these responses, one for each request. The status 0 closes the connection instead.
    async fn start(responses: &[(u16, &'static str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (seen, responses) = (Arc::clone(&requests), responses.to_vec());
        tokio::spawn(async move {
            for (status, body) in responses {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                let length = head.lines().find_map(|it| it.strip_prefix("content-length: "));
                let mut content = vec![0; length.map_or(0, |it| it.parse().unwrap())];
                stream.read_exact(&mut content).await.unwrap();
                seen.lock().push(head);
                let response = format!(
                    "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"1\"\r\nContent-Length: {}\r\n\
                     Last-Modified: Tue, 15 Nov 1994 08:12:31 GMT\r\n\r\n{body}",
                    body.len()
                );
                if status != 0 {
                    stream.write_all(response.as_bytes()).await.unwrap();
                }
            }
        });
        Self { url, requests }
    }

    fn open(
        &self,
        url: &str,
        options: &[(&str, &str)],
        variables: &[(&str, &str)],
    ) -> Result<Cloud, BucketError> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let url = format!("{url}?endpoint={}", self.url);
        let location = Location::parse(&url, options.iter().map(owned)).unwrap();
        let own = self.url.as_str();
        let roles = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", own), ("IDENTITY_ENDPOINT", own)];
        Cloud::open(&location, &roles.iter().chain(variables).map(owned).collect())
    }

    fn last(&self) -> String {
        self.requests.lock().last().unwrap().clone()
    }
}

#[tokio::test]
async fn options_come_before_the_environment_and_that_before_a_profile() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    let profiles = "[default]\naws_access_key_id = DEFAULT\naws_secret_access_key = s\n\
                    [other]\naws_access_key_id = OTHER\naws_secret_access_key = s\n";
    std::fs::write(home.path().join(".aws/credentials"), profiles).unwrap();
    std::fs::write(home.path().join(".aws/config"), "[profile other]\nregion=mars-1\n").unwrap();
    let at_home = ("HOME", home.path().to_str().unwrap());
    let all = [at_home, ("AWS_ACCESS_KEY_ID", "VARIABLE"), ("AWS_SECRET_ACCESS_KEY", "s")];
    let server = Server::start(&[(200, "x"); 4]).await;
    for (options, variables, expected) in [
        (KEYS, &all[..], "OPTION"),
        (&[], &all, "VARIABLE"),
        (&[], &[at_home], "DEFAULT"),
        (&[("profile", "other")], &all, "OTHER"),
    ] {
        server.open("s3://b/p", options, variables).unwrap().read("k").await.unwrap();
        let request = server.last();
        assert!(request.starts_with("GET /b/p/k "), "{request}");
        assert!(request.contains(&format!("Credential={expected}/")), "{request}");
    }
    assert!(server.last().contains("/mars-1/s3/"));
    let error = server.open("s3://b", &[("profile", "typo")], &all).unwrap_err();
    assert!(error.to_string().contains("profile typo"), "{error}");
}

#[tokio::test]
async fn keys_and_tokens_in_files_are_read_again() {
    let server = Server::start(&[(200, "x"); 4]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let options = [("credentials_file", file.path().to_str().unwrap())];
    for (url, text) in [
        ("s3://b", "rsm.config.storage.aws.access.key.id=NAME\naws.secret.access.key=s"),
        ("gs://b", r#"{"access_token":"NAME"}"#),
    ] {
        std::fs::write(&file, text).unwrap();
        let bucket = server.open(url, &options, &[]).unwrap();
        for name in ["first-key", "second-key"] {
            std::fs::write(&file, text.replace("NAME", name)).unwrap();
            bucket.read("k").await.unwrap();
            assert!(server.last().contains(name), "{}", server.last());
        }
    }
}

#[tokio::test]
async fn without_keys_the_role_of_the_instance_is_used() {
    let server = Server::start(&[(200, "t"), (200, "role"), (200, ROLE), (200, "x")]).await;
    let bucket = server.open("s3://b", &[], &[]).unwrap();
    assert!(server.requests.lock().is_empty());
    assert_eq!(bucket.read("k").await.unwrap(), "x");
    assert!(server.last().contains("x-amz-security-token: role-token"), "{}", server.last());

    let token = r#"{"access_token":"identity","expires_on":"32503680000"}"#;
    let server = Server::start(&[(200, token), (200, "x")]).await;
    server.open("az://c", &[("account_name", "a")], &[]).unwrap().read("k").await.unwrap();
    assert!(server.last().contains("Bearer identity"), "{}", server.last());
}

#[tokio::test]
async fn a_store_without_conditional_writes_is_known_by_its_status_or_code() {
    for response in [(501, ""), (400, "<Error><Code>NotImplemented</Code></Error>")] {
        let server = Server::start(&[response; 20]).await;
        let bucket = server.open("s3://b", KEYS, &[]).unwrap();
        let error = bucket.create("k", "x".into()).await.unwrap_err();
        assert!(matches!(error, BucketError::Unconditional(_)), "{error}");
    }
}

#[tokio::test]
async fn a_missing_role_is_not_a_missing_object() {
    let server = Server::start(&[(200, "t"), (404, "")]).await;
    let error = server.open("s3://b", &[], &[]).unwrap().read("k").await.unwrap_err();
    assert!(matches!(error, BucketError::Refused(_)), "{error}");
}

#[tokio::test]
async fn errors_say_what_to_do_and_show_no_secret() {
    let wrong = "<Error><Code>SignatureDoesNotMatch</Code><CanonicalRequest>hunter2</Canonical";
    for (responses, expected) in [
        (&[(404, "<Code>NoSuchKey</Code>")][..], "does not exist"),
        (&[(404, "<Code>NoSuchBucket</Code>")], "refuses"),
        (&[(403, wrong)], "SignatureDoesNotMatch"),
        (&[(400, "<Code>ExpiredToken</Code>")], "refuses"),
        (&[(301, "")], "region"),
        (&[(400, "Content-MD5 OR x-amz-checksum- HTTP header is required")], "checksum=true"),
        (&[(503, ""); 4], "not available"),
        (&[], "not available"),
    ] {
        let bucket = Server::start(responses).await.open("s3://b", KEYS, &[]).unwrap();
        let text = format!("{} {bucket:?}", bucket.read("k").await.unwrap_err());
        assert!(text.contains(expected) && !text.contains("hunter2"), "{text}");
    }
}

#[tokio::test]
async fn create_recognises_its_own_lost_write() {
    for (responses, expected) in [
        (&[(0, ""), (412, ""), (200, "mine")][..], Ok(())),
        (&[(0, ""), (412, ""), (200, "other")], Err(BucketError::Exists("k".to_owned()))),
        (&[(412, ""), (200, "mine")], Err(BucketError::Exists("k".to_owned()))),
    ] {
        let bucket = Server::start(responses).await.open("s3://b", KEYS, &[]).unwrap();
        assert_eq!(bucket.create("k", Bytes::from("mine")).await, expected);
    }
}

#[tokio::test]
async fn create_sends_the_condition_of_google() {
    let server = Server::start(&[(412, ""), (200, "other")]).await;
    let bucket = server.open("gs://b", &[("anonymous", "true")], &[]).unwrap();
    let created = bucket.create("k", Bytes::from("mine")).await;
    assert_eq!(created, Err(BucketError::Exists("k".to_owned())));
    let put = server.requests.lock()[0].clone();
    assert!(
        put.contains("x-goog-if-generation-match: 0") && !put.contains("authorization"),
        "{put}"
    );
}

#[tokio::test]
async fn the_login_of_a_container_is_never_replaced_by_that_of_the_instance() {
    let server = Server::start(&[]).await;
    let uri = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", server.url.as_str());
    let error = server.open("s3://b", &[], &[uri]).unwrap_err();
    assert!(error.to_string().contains("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"), "{error}");
}

/// It only looks at the settings of a client, and builds none.
#[test]
fn the_name_and_the_region_of_a_bucket_choose_its_host() {
    use object_store::aws::AmazonS3ConfigKey as Key;
    let setting = |url, region, endpoint, key| {
        let location = Location::parse(url, []).unwrap();
        aws::addressed(&location, region, endpoint).unwrap().get_config_value(&key)
    };
    let china = |key| setting("s3://b", "cn-north-1", None, key).unwrap();
    assert_eq!(china(Key::Endpoint), "https://b.s3.cn-north-1.amazonaws.com.cn");
    assert_eq!(china(Key::StsEndpoint), "https://sts.cn-north-1.amazonaws.com.cn");
    let express = |url| setting(url, "us-east-1", None, Key::S3Express).unwrap();
    assert_eq!([express("s3://b--use1-az4--x-s3"), express("s3://b")], ["true", "false"]);
    let has_checksum = |url, endpoint| setting(url, "us-east-1", endpoint, Key::Checksum).is_some();
    assert!(has_checksum("s3://b", None) && !has_checksum("s3://b?checksum=false", None));
    assert!(!has_checksum("s3://b", Some("http://store")));
}
