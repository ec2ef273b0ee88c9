//! Tokens that must be accepted, and the ones that let attackers into Kafka.

use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;

use super::*;

/// One second after the tokens were issued.
const NOW_MS: i64 = 1_001_000;

/// A key from OpenSSL, and a token that it signed.
const RSA_MODULUS: &str = "\
    rIWnjEb8Tl4LA-7-ZjbMi4w7_iA_dxep8r_ZOCi5DJ0VqoG9lOI5aVMpYjMx5_HGaFsG8GoR-aAp1vuz2qTBYK9Ons\
    ALoT8Kn3YPGzJMoxcPCMoM9ST9eXiFldco9jjLpk6ZR-uU0RBkViU1sB668ZK5NaIg_drfTHAcXyGF629mUubzAt4z\
    JV5t7MzDKQcg71go2tPJSHXcZJGxgUFj3ilyRYL6fIrLxP2XrRrJewE6ydthJACZIEXJ_Z2arZijElNnrX-u1aNTFn\
    UIxS4iI3kIdbcsQT1OIFCcevYmeq2QcOA7mLvSweEI7cUcOWeAduQFr1jxuymjvxTvrq_1tQ";

const RSA_TOKEN: &str = "\
    eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYS0xIn0.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwiYXVkIj\
    oia2Fma2EiLCJzdWIiOiJhbGljZSIsImlhdCI6MTAwMCwiZXhwIjoyMDAwfQ.Gmc9OpcUsNNyQcpkMwciSTzEKVxO6\
    d0gPQTwUGvatMFjA8YjeEQqB4mPQzI-llga5xIcXZ_BdK7KMsPVr338QlD7bOU0tyxyyW2mS1nPa2iyifxslYFBNza\
    2rDG62I-lbHhNFGcnP_6j468_LO9l5xJS2VyMX9OUmMuvWEmBtmkPSnEg_63xhsFTN_xwKwdPe6BOaW4vcIv2YqAul\
    zc9RxL2lsK9a4yCwYPhiQtrVcNh6cSJMl0tkrBhqFyZT6vL75qmdCUKRR0Nc9qbVMEA0iy0yT__e0ShzO7YZ0AeCgO\
    pPT1BNMe6KeTDaiAbHTotbnWtZnQPtsYGBfIi0hzeBw";

fn rules() -> Rules {
    Rules {
        issuer: Some("https://issuer.example".to_owned()),
        audiences: vec!["kafka".to_owned()],
        subject_claims: vec![(Claim::named("sub"), String::new())],
        groups_claim: None,
        needs_issue_time: true,
        needs_bearer_type: false,
        clock_skew_ms: CLOCK_SKEW_MS_DEFAULT,
    }
}

fn claims() -> Value {
    json!({"iss": "https://issuer.example", "aud": ["other", "kafka"], "sub": "alice",
        "iat": 1000, "exp": 2000})
}

fn key_pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn keys() -> KeySet {
    let x = URL_SAFE_NO_PAD.encode(key_pair(1).public_key());
    let rsa = json!({"kty": "RSA", "kid": "rsa-1", "n": RSA_MODULUS, "e": "AQAB"});
    let set = json!({"keys": [
        {"kty": "OKP", "crv": "Ed25519", "kid": "ed-1", "x": x}, rsa, {"kty": "oct", "k": "AA"},
    ]});
    set.to_string().parse().unwrap()
}

fn sign(seed: u8, header: &Value, claims: &Value) -> String {
    let encode = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
    let signed = format!("{}.{}", encode(header), encode(claims));
    let signature = key_pair(seed).sign(signed.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fn verify(token: &str) -> Result<Bearer, InvalidToken> {
    rules().verify(&keys(), token, NOW_MS)
}

fn with_claim(name: &str, value: Value) -> Result<Bearer, InvalidToken> {
    let mut claims = claims();
    claims[name] = value;
    verify(&sign(1, &json!({"alg": "EdDSA", "kid": "ed-1"}), &claims))
}

#[test]
fn a_signed_token_names_the_user_and_the_end_of_the_session() {
    let alice = Bearer {
        subject: "alice".to_owned(),
        groups: crate::Groups::default(),
        expires_at_ms: 2_000_000,
    };
    let header = json!({"alg": "EdDSA", "kid": "ed-1"});
    assert_eq!(verify(&sign(1, &header, &claims())), Ok(alice.clone()));
    assert_eq!(verify(&sign(1, &json!({"alg": "EdDSA"}), &claims())), Ok(alice.clone()));
    assert_eq!(verify(RSA_TOKEN), Ok(alice));
}

/// CVE-2026-33557, CVE-2026-110985: the signature was not checked.
#[test]
fn unsigned_tokens_and_foreign_keys_are_refused() {
    let with_header = |seed, header| verify(&sign(seed, &header, &claims()));
    let none = json!({"alg": "none"});
    assert_eq!(with_header(1, none.clone()), Err(InvalidToken::Algorithm));
    let unsigned = sign(1, &none, &claims());
    let unsigned = &unsigned[..=unsigned.rfind('.').unwrap()];
    assert_eq!(verify(unsigned), Err(InvalidToken::Algorithm));
    let known = json!({"alg": "EdDSA", "kid": "ed-1"});
    assert_eq!(with_header(2, known), Err(InvalidToken::Signature));
    let unknown = json!({"alg": "EdDSA", "kid": "other"});
    assert_eq!(with_header(2, unknown), Err(InvalidToken::UnknownKey("other".to_owned())));
    // A public key is no shared secret.
    assert_eq!(
        with_header(1, json!({"alg": "HS256", "kid": "rsa-1"})),
        Err(InvalidToken::Algorithm)
    );
    assert_eq!(verify(&RSA_TOKEN.replace(".ey", ".eX")), Err(InvalidToken::Signature));
}

/// CVE-2026-110952: tokens for other services were accepted.
#[test]
fn the_issuer_and_the_audience_must_be_expected() {
    let wrong = |claim: &str| Err(InvalidToken::Claim(claim.to_owned()));
    assert_eq!(with_claim("iss", json!("https://other.example")), wrong("iss"));
    assert_eq!(with_claim("aud", json!("billing")), wrong("aud"));
    assert_eq!(with_claim("aud", Value::Null), wrong("aud"));
    assert!(with_claim("aud", json!("kafka")).is_ok());
}

#[test]
fn times_and_the_subject_are_required() {
    let wrong = |claim: &str| Err(InvalidToken::Claim(claim.to_owned()));
    assert_eq!(with_claim("exp", Value::Null), wrong("exp"));
    assert_eq!(with_claim("iat", Value::Null), wrong("iat"));
    assert_eq!(with_claim("sub", json!("")), wrong("sub"));
    assert!(with_claim("exp", json!(972)).is_ok(), "within the clock skew");
    assert_eq!(with_claim("exp", json!(971)), Err(InvalidToken::Time));
    assert_eq!(with_claim("nbf", json!(1032)), Err(InvalidToken::Time));
}

#[test]
fn malformed_tokens_are_refused() {
    for token in ["", "a", "a.b", "a.b.c", "..", "e30.e30.e30"] {
        assert_eq!(verify(token), Err(InvalidToken::Malformed), "{token}");
    }
    assert_eq!("{\"keys\": []}".parse::<KeySet>().unwrap_err(), InvalidKeySet);
}

#[test]
fn settings_without_issuer_or_audience_are_refused() {
    let read = |settings: &[(&str, &str)]| {
        Rules::from_settings(|name| {
            let found = settings.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    };
    let issuer = ("sasl.oauthbearer.expected.issuer", "https://issuer.example");
    let text = "sasl.oauthbearer.expected.audience must be set. To accept tokens without this check, \
                set sasl.oauthbearer.allow.unverified.audience=true.";
    assert_eq!(read(&[issuer]).unwrap_err().to_string(), text);
    assert_eq!(read(&[issuer, ("sasl.oauthbearer.expected.audience", "kafka")]), Ok(rules()));
    let allowed = ("sasl.oauthbearer.allow.unverified.audience", "true");
    assert_eq!(read(&[issuer, allowed]).unwrap().audiences, Vec::<String>::new());
}

#[test]
fn groups_are_a_list_or_a_text_and_never_guessed() {
    let rules = Rules { groups_claim: Some((Claim::named("groups"), " ".to_owned())), ..rules() };
    let groups = |name: &str, value: Value| {
        let mut claims = claims();
        claims[name] = value;
        rules.check_claims(&claims, NOW_MS).ok().map(|it| it.groups.names().join("|"))
    };
    assert_eq!(groups("groups", json!(["b c", "a", "a", ""])).as_deref(), Some("a|b c"));
    assert_eq!(groups("groups", json!("b  a")).as_deref(), Some("a|b"));
    assert_eq!(groups("other", json!("a")).as_deref(), Some(""));
    assert_eq!(groups("groups", json!([{"name": "a"}])), None);
    assert_eq!(groups("_claim_names", json!({"groups": "src1"})), None);
}

#[test]
fn a_dotted_name_finds_nested_groups_unless_a_claim_has_that_name() {
    let rules = Rules {
        groups_claim: Some((Claim::named("realm_access.roles"), ",".to_owned())),
        ..rules()
    };
    let mut claims = claims();
    claims["realm_access"] = json!({"roles": ["guests"]});
    assert_eq!(rules.check_claims(&claims, NOW_MS).unwrap().groups.names(), ["guests"]);
    claims["realm_access.roles"] = json!(["own"]);
    assert_eq!(rules.check_claims(&claims, NOW_MS).unwrap().groups.names(), ["own"]);
}
