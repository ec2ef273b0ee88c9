//! Whole exchanges between our client and our server, and the attacks that succeeded against Kafka.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::jwt::{Bearer, InvalidToken};
use super::scram::{ITERATIONS_MIN, ScramCredential, token_password};
use super::server::OTHER_AUTHORIZATION_ID;
use super::*;
use crate::Principal;

const NOW_MS: i64 = 1_000_000;
const SCRAM: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);
const INVALID_CREDENTIALS: &str = "Authentication failed during authentication due to invalid \
                                   credentials with SASL mechanism SCRAM-SHA-256";

/// One account for each mechanism. The user is always `alice` and the password `secret`.
struct Accounts {
    scram: BTreeMap<ScramMechanism, ScramCredential>,
    tokens: BTreeMap<ScramMechanism, ScramCredential>,
}

fn credential(mechanism: ScramMechanism, password: &str) -> ScramCredential {
    ScramCredential::from_password(mechanism, password, scram::salt(&[7; 32]), ITERATIONS_MIN)
}

impl Credentials for Accounts {
    fn is_password(&self, user: &str, password: &str) -> bool {
        let text = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                    user_alice=secret user_empty=\"\";";
        PlainUsers::from(&text.parse().unwrap()).is_password(user, password)
    }

    fn scram(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        (user == "alice").then(|| self.scram.get(&mechanism).cloned()).flatten()
    }

    fn token(&self, id: &str, mechanism: ScramMechanism) -> Option<TokenCredential> {
        let credential = self.tokens[&mechanism].clone();
        let owner = Principal::user("alice");
        let token = TokenCredential { credential, owner, expires_at_ms: NOW_MS + 5000 };
        (id == "token-1").then_some(token)
    }

    fn bearer(&self, token: &str, _: i64) -> Result<Bearer, InvalidToken> {
        if token != "good" {
            return Err(InvalidToken::Signature);
        }
        Ok(Bearer {
            subject: "alice".to_owned(),
            groups: crate::Groups::default(),
            expires_at_ms: NOW_MS + 60_000,
        })
    }

    fn secret(&self) -> &[u8] {
        b"a secret of the cluster"
    }
}

/// Hashing passwords takes long without optimisation.
static ACCOUNTS: LazyLock<Arc<Accounts>> = LazyLock::new(|| {
    let mechanisms = [ScramMechanism::Sha256, ScramMechanism::Sha512];
    Arc::new(Accounts {
        scram: mechanisms.map(|it| (it, credential(it, "secret"))).into(),
        tokens: mechanisms
            .map(|it| (it, credential(it, &token_password(b"key", "token-1"))))
            .into(),
    })
});

fn server(mechanism: Mechanism) -> SaslServer {
    SaslServer::new(mechanism, ACCOUNTS.clone(), [2; 24])
}

fn password(user: &str, password: &str) -> ClientCredentials {
    ClientCredentials::Password { user: user.to_owned(), password: password.to_owned() }
}

/// Runs an exchange to its end.
fn login(mechanism: Mechanism, credentials: ClientCredentials) -> Result<Step, SaslFailure> {
    let mut server = server(mechanism);
    let mut client = SaslClient::new(mechanism, credentials, [1; 24])?;
    let mut message = client.first();
    loop {
        let step = server.step(&message, NOW_MS)?;
        let (Step::Continue(bytes) | Step::Done { bytes, .. }) = &step;
        match client.step(bytes)? {
            ClientStep::Continue(next) => message = next,
            ClientStep::Done => return Ok(step),
        }
    }
}

fn identity(step: Result<Step, SaslFailure>) -> (String, Option<i64>, bool) {
    match step {
        Ok(Step::Done { principal, lifetime_ms, is_token, .. }) => {
            (principal.to_string(), lifetime_ms, is_token)
        }
        other => panic!("not authenticated: {other:?}"),
    }
}

#[test]
fn every_mechanism_authenticates_its_client() {
    for mechanism in [Mechanism::Plain, SCRAM, Mechanism::Scram(ScramMechanism::Sha512)] {
        let alice = ("User:alice".to_owned(), None, false);
        assert_eq!(identity(login(mechanism, password("alice", "secret"))), alice);
    }
    let token = ClientCredentials::Bearer { token: "good".to_owned() };
    let alice = ("User:alice".to_owned(), Some(60_000), false);
    assert_eq!(identity(login(Mechanism::OAuthBearer, token)), alice);
}

#[test]
fn a_delegation_token_gives_its_owner_for_the_rest_of_its_life() {
    let token = |hmac| ClientCredentials::DelegationToken { id: "token-1".to_owned(), hmac };
    let hmac = token_password(b"key", "token-1");
    let alice = ("User:alice".to_owned(), Some(5000), true);
    assert_eq!(identity(login(SCRAM, token(hmac))), alice);
    let forged = token_password(b"other key", "token-1");
    assert_eq!(login(SCRAM, token(forged)).unwrap_err().message, INVALID_CREDENTIALS);
    // The id of a token is no user.
    let as_user = password("token-1", &token_password(b"key", "token-1"));
    assert_eq!(login(SCRAM, as_user).unwrap_err().message, INVALID_CREDENTIALS);
}

#[test]
fn an_expired_delegation_token_is_refused() {
    let hmac = token_password(b"key", "token-1");
    let token = ClientCredentials::DelegationToken { id: "token-1".to_owned(), hmac };
    let client = SaslClient::new(SCRAM, token, [1; 24]).unwrap();
    let mut server = server(SCRAM);
    assert!(matches!(server.step(&client.first(), NOW_MS), Ok(Step::Continue(_))));
    let mut client = client;
    let mut late = self::server(SCRAM);
    let Ok(Step::Continue(first)) = late.step(&client.first(), NOW_MS + 4999) else { panic!() };
    let Ok(ClientStep::Continue(last)) = client.step(&first) else { panic!() };
    assert_eq!(late.step(&last, NOW_MS + 5000).unwrap_err().reason, "the delegation token expired");
}

#[test]
fn failures_have_kafkas_texts_and_do_not_tell_which_users_exist() {
    for (user, wrong) in [("alice", "wrong"), ("eve", "secret"), ("empty", "wrong")] {
        let failure = login(Mechanism::Plain, password(user, wrong)).unwrap_err();
        assert_eq!(failure.message, "Authentication failed: Invalid username or password");
        assert_eq!(failure.user.as_deref(), Some(user));
    }
    let wrong = login(SCRAM, password("alice", "wrong")).unwrap_err();
    let unknown = login(SCRAM, password("eve", "secret")).unwrap_err();
    assert_eq!((&*wrong.message, &*unknown.message), (INVALID_CREDENTIALS, INVALID_CREDENTIALS));
    assert_eq!(
        (&*wrong.reason, &*unknown.reason),
        ("the password is wrong", "the user does not exist")
    );
    let token = ClientCredentials::Bearer { token: "bad".to_owned() };
    let failure = login(Mechanism::OAuthBearer, token).unwrap_err();
    assert_eq!(failure.message, r#"{"status":"invalid_token"}"#);
}

#[test]
fn malformed_plain_messages_have_kafkas_texts() {
    let message = |bytes: &[u8]| server(Mechanism::Plain).step(bytes, NOW_MS).unwrap_err().message;
    assert_eq!(message(b"a\0b"), "Invalid SASL/PLAIN response: expected 3 tokens, got 2");
    assert_eq!(message(b"a\0b\0c\0d\0e"), "Invalid SASL/PLAIN response: expected 3 tokens, got 4");
    assert_eq!(message(b"\0\0secret"), "Authentication failed: username not specified");
    assert_eq!(message(b"\0alice\0"), "Authentication failed: password not specified");
}

/// CVE-2017-12610: the authorization id became the user.
#[test]
fn an_authorization_id_must_be_the_user() {
    let failure = server(Mechanism::Plain).step(b"admin\0alice\0secret", NOW_MS).unwrap_err();
    assert_eq!(failure.message, OTHER_AUTHORIZATION_ID);
    assert!(server(Mechanism::Plain).step(b"alice\0alice\0secret", NOW_MS).is_ok());
    let failure = server(SCRAM).step(b"n,a=admin,n=alice,r=abc", NOW_MS).unwrap_err();
    assert_eq!(failure.message, OTHER_AUTHORIZATION_ID);
    assert!(server(SCRAM).step(b"n,a=alice,n=alice,r=abc", NOW_MS).is_ok());
    let message = b"n,a=admin,\x01auth=Bearer good\x01\x01";
    assert!(server(Mechanism::OAuthBearer).step(message, NOW_MS).is_err());
}

/// CVE-2021-38153: the time of a comparison told how many bytes of a password were right. Comparing
/// bytes one after the other would be thousands of times faster if the first one differs.
#[test]
#[expect(clippy::disallowed_methods, reason = "only the real clock can measure it")]
fn the_time_of_a_comparison_does_not_depend_on_the_first_difference() {
    let secret = vec![b'x'; 1 << 20];
    let fastest = |different_at: usize| {
        let mut other = secret.clone();
        other[different_at] = b'y';
        let time = || {
            let begun = std::time::Instant::now();
            assert!(!is_same_secret(&secret, &other));
            begun.elapsed()
        };
        (0..10).map(|_| time()).min().unwrap()
    };
    let (first, last) = (fastest(0), fastest(secret.len() - 1));
    assert!(last < first * 10 && first < last * 10, "{first:?} {last:?}");
}

/// The last message of a client whose password is right, with another nonce. `change` gets the client's
/// nonce and the whole one.
fn login_with_nonce(change: impl Fn(&str, &str) -> String) -> Result<Step, SaslFailure> {
    let (mechanism, user) = (ScramMechanism::Sha256, "n=alice,r=own");
    let mut server = server(SCRAM);
    let Step::Continue(first) = server.step(format!("n,,{user}").as_bytes(), NOW_MS)? else {
        panic!("no challenge")
    };
    let first = String::from_utf8(first).unwrap();
    let nonce = first.strip_prefix("r=").unwrap().split(',').next().unwrap();
    let last = format!("c=biws,r={}", change("own", nonce));
    let credential = &ACCOUNTS.scram[&mechanism];
    let salted =
        scram::salted_password(mechanism, "secret", &credential.salt, credential.iterations);
    let hmac = |key: &[u8], text: &str| {
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, key);
        ring::hmac::sign(&key, text.as_bytes())
    };
    let client_key = hmac(&salted, "Client Key");
    let signature = hmac(&credential.stored_key, &format!("{user},{first},{last}"));
    let proof = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b);
    let proof = STANDARD.encode(proof.collect::<Vec<_>>());
    server.step(format!("{last},p={proof}").as_bytes(), NOW_MS)
}

/// librdkafka before 2.6.1 sends its own nonce twice.
#[test]
fn a_client_repeats_the_nonce_or_puts_its_own_in_front_again() {
    let alice = ("User:alice".to_owned(), None, false);
    assert_eq!(identity(login_with_nonce(|_, all| all.to_owned())), alice);
    assert_eq!(identity(login_with_nonce(|own, all| format!("{own}{all}"))), alice);
}

/// CVE-2024-56128: the server did not compare the nonce in the last message, or only its end.
#[test]
fn a_changed_nonce_is_refused() {
    let changes: [fn(&str, &str) -> String; 9] = [
        |own, all| format!("{own}{own}{all}"),
        |_, all| format!("{all}{all}"),
        |own, all| format!("x{}{all}", &own[1..]),
        |own, all| format!("{}{all}", &own[1..]),
        |own, all| format!("{all}{own}"),
        |own, all| all[own.len()..].to_owned(),
        |own, _| own.to_owned(),
        |_, all| all[..all.len() - 1].to_owned(),
        |_, _| String::new(),
    ];
    for change in changes {
        let failure = login_with_nonce(change).unwrap_err();
        assert_eq!(failure.message, INVALID_CREDENTIALS, "{}", change("own", "own-server"));
        assert_eq!(failure.reason, "the client changed the nonce");
    }
}

#[test]
fn an_unknown_scram_user_gets_a_stable_salt_like_a_known_one() {
    let first = |user: &str| {
        let message = format!("n,,n={user},r=abc");
        let Ok(Step::Continue(bytes)) = server(SCRAM).step(message.as_bytes(), NOW_MS) else {
            panic!("{user}: no salt")
        };
        String::from_utf8(bytes).unwrap()
    };
    assert_eq!(first("eve"), first("eve"));
    assert_ne!(first("eve"), first("mallory"));
    assert_eq!(first("eve").len(), first("alice").len());
}

/// The example of RFC 7677.
#[test]
fn scram_derives_the_keys_of_the_rfc() {
    let mechanism = ScramMechanism::Sha256;
    let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let credential = ScramCredential::from_password(mechanism, "pencil", salt, 4096);
    let signed = "n=user,r=rOprNGfwEbeRWgbNEkqO,\
                  r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                  s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,\
                  c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &credential.server_key);
    let signature = STANDARD.encode(ring::hmac::sign(&key, signed.as_bytes()));
    assert_eq!(signature, "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    let record = credential.to_record("user", mechanism);
    assert_eq!((record.mechanism, ScramCredential::from(&record)), (1, credential));
}

#[test]
fn a_client_does_not_trust_every_server() {
    let client = || SaslClient::new(SCRAM, password("alice", "secret"), [1; 24]).unwrap();
    let nonce = String::from_utf8(client().first()).unwrap();
    let nonce = nonce.split_once("r=").unwrap().1;
    let reason = |message: &str| client().step(message.as_bytes()).unwrap_err().reason;
    assert!(reason("r=other,s=AAAA,i=4096").ends_with("the server changed the nonce"));
    let iterations = |count| reason(&format!("r={nonce}x,s=AAAA,i={count}"));
    assert!(iterations("2000000000").ends_with("requires 2000000000 iterations"));
    assert!(iterations("1").ends_with("requires 1 iterations"));
    let mut client = client();
    assert!(client.step(format!("r={nonce}x,s=AAAA,i=4096").as_bytes()).is_ok());
    assert!(client.step(b"v=AAAA").unwrap_err().reason.ends_with("does not know the password"));
}

/// CVE-2026-33558: secrets in the log.
#[test]
fn debug_texts_contain_no_secrets() {
    let credentials = password("alice", "hidden");
    let client = SaslClient::new(SCRAM, credentials.clone(), [1; 24]).unwrap();
    let text = format!("{credentials:?} {client:?} {:?}", server(SCRAM));
    assert!(!text.contains("hidden") && text.contains("alice"));
}

#[test]
fn a_finished_exchange_accepts_no_more_messages() {
    let mut server = server(Mechanism::Plain);
    assert!(server.step(b"\0alice\0wrong", NOW_MS).is_err());
    assert!(server.step(b"\0alice\0secret", NOW_MS).is_err());
}

proptest::proptest! {
    /// Clients send these bytes before they are authenticated.
    #[test]
    fn no_bytes_of_a_client_stop_the_server(
        first in r"(n,|a=|,|=2C|=|n=alice|r=x|tokenauth=true|\x00|\x01|auth=Bearer |.){0,12}",
        second in r"(c=biws|,|r=x|p=|=|AAAA|\x01|.){0,12}",
    ) {
        for mechanism in Mechanism::ALL {
            let mut server = server(mechanism);
            for message in [&first, &second] {
                let result = server.step(message.as_bytes(), NOW_MS);
                let is_login = matches!(result, Ok(Step::Done { .. }));
                proptest::prop_assert!(!is_login, "{mechanism}: {message}");
            }
        }
    }
}
