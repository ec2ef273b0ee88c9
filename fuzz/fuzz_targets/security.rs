//! Texts and files that decide who a client is: SASL messages, signed tokens and certificates from
//! clients; JAAS strings, mapping rules and key stores from operators.
//!
//! The first byte chooses the decoder.
#![no_main]

use std::sync::Arc;

use kalda_security::jaas::JaasConfig;
use kalda_security::sasl::jwt::{Claim, KeySet, Rules};
use kalda_security::sasl::{Credentials, Mechanism, SaslServer, Step};
use kalda_security::tls::{MappingRules, server_config, subject};
use libfuzzer_sys::fuzz_target;

/// Has no accounts.
struct NoAccounts;

impl Credentials for NoAccounts {
    fn secret(&self) -> &[u8] {
        b"secret"
    }
}

fuzz_target!(|bytes: &[u8]| {
    let Some((choice, bytes)) = bytes.split_first() else { return };
    let text = String::from_utf8_lossy(bytes);
    match choice % 8 {
        0 => {
            let _ = text.parse::<JaasConfig>();
        }
        1 => {
            if let Some((rules, subject)) = text.split_once('\n')
                && let Ok(rules) = rules.parse::<MappingRules>()
            {
                let _ = rules.user(subject);
            }
        }
        2 => {
            let _ = subject(bytes);
        }
        3 => {
            // White space between the parts of a PEM text does not matter.
            let settings = |name: &str| match name {
                "ssl.keystore.type" => Some("PEM".to_owned()),
                "ssl.keystore.key" | "ssl.keystore.certificate.chain" => Some(text.to_string()),
                _ => None,
            };
            let _ = server_config(&settings);
        }
        4 => jks(bytes),
        6 => pkcs12(bytes),
        5 => {
            let (keys, token) = text.split_once('\n').unwrap_or_default();
            let rules = Rules {
                issuer: None,
                audiences: Vec::new(),
                subject_claims: vec![(Claim::named("sub"), String::new())],
                groups_claim: Claim::parse(token).map(|claim| (claim, ",".to_owned())),
                needs_issue_time: true,
                needs_bearer_type: false,
                clock_skew_ms: 0,
            };
            if let Ok(keys) = keys.parse::<KeySet>() {
                let _ = rules.verify(&keys, token, 0);
            }
        }
        _ => sasl(bytes),
    }
});

/// Java's old key store, with the beginning that a fuzzer cannot guess.
fn jks(bytes: &[u8]) {
    trust_store(&[&[0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2], bytes].concat(), None);
}

/// A valid file in which each three bytes of the input replace one: its position and its value.
fn pkcs12(bytes: &[u8]) {
    let mut file = include_bytes!("../../crates/security/testdata/stores/trust.p12").to_vec();
    for change in bytes.chunks_exact(3) {
        let at = usize::from(u16::from_be_bytes([change[0], change[1]])) % file.len();
        file[at] = change[2];
    }
    // A file may demand billions of hash rounds, and operators trust their own files. Numbers of three
    // and more bytes would only slow down the fuzzer.
    if !file.windows(2).any(|number| number[0] == 2 && (3..=8).contains(&number[1])) {
        trust_store(&file, Some("trust-secret"));
    }
}

fn trust_store(file: &[u8], password: Option<&str>) {
    let path = std::env::temp_dir().join(format!("kalda-fuzz-{}", std::process::id()));
    std::fs::write(&path, file).expect("the temporary directory is writable");
    let settings = |name: &str| match name {
        "ssl.truststore.location" => Some(path.display().to_string()),
        "ssl.truststore.password" => password.map(str::to_owned),
        "ssl.client.auth" => Some("required".to_owned()),
        _ => None,
    };
    let _ = server_config(&settings);
}

/// Two messages for each mechanism. None may authenticate a client.
fn sasl(bytes: &[u8]) {
    let (first, second) = bytes.split_at(bytes.len() / 2);
    for mechanism in Mechanism::ALL {
        let mut server = SaslServer::new(mechanism, Arc::new(NoAccounts), [0; 24]);
        for message in [first, second] {
            assert!(!matches!(server.step(message, 0), Ok(Step::Done { .. })));
        }
    }
}
