//! Delegation tokens: an owner creates one, and another program logs in with it (KIP-48).

use bytes::Bytes;
use kalda_protocol::messages::create_delegation_token::{
    CreatableRenewers, CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use kalda_protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenOwner, DescribeDelegationTokenRequest,
};
use kalda_protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use kalda_protocol::messages::metadata::MetadataRequest;
use kalda_protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;
use kalda_protocol::messages::sasl_authenticate::{
    SaslAuthenticateRequest, SaslAuthenticateResponse,
};
use kalda_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use kalda_security::sasl::scram::token_password;
use kalda_security::sasl::{ClientCredentials, ClientStep, Mechanism, SaslClient};

use crate::broker::rig::Rig;
use crate::client::Client;

const KEY: &str = "shared secret";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     user_bob=\"secret\" user_eve=\"secret\";";

fn start(settings: &[(&str, &str)]) -> Rig {
    let mut all = vec![
        ("listeners", "PLAINTEXT://127.0.0.1:0,USERS://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.users.plain.sasl.jaas.config", PLAIN),
        ("connection.failed.authentication.delay.ms", "0"),
    ];
    all.extend(settings);
    Rig::start(&all)
}

/// Logs in. Returns the last response.
fn log_in(
    client: &mut Client,
    mechanism: &str,
    credentials: ClientCredentials,
) -> SaslAuthenticateResponse {
    let request = SaslHandshakeRequest { mechanism: mechanism.to_owned() };
    assert_eq!(client.call(1, &request).error_code, 0);
    let mechanism: Mechanism = mechanism.parse().unwrap();
    let mut sasl = SaslClient::new(mechanism, credentials, [7; 24]).unwrap();
    let mut message = sasl.first();
    loop {
        let request = SaslAuthenticateRequest { auth_bytes: Bytes::from(message) };
        let response = client.call(2, &request);
        if response.error_code != 0 {
            return response;
        }
        match sasl.step(&response.auth_bytes).unwrap() {
            ClientStep::Continue(next) => message = next,
            ClientStep::Done => return response,
        }
    }
}

fn user(rig: &Rig, name: &str) -> Client {
    let mut client = Client::connect(rig.addresses()[1]);
    let password = "secret".to_owned();
    let credentials = ClientCredentials::Password { user: name.to_owned(), password };
    assert_eq!(log_in(&mut client, "PLAIN", credentials).error_code, 0);
    client
}

fn with_token(
    rig: &Rig,
    token: &CreateDelegationTokenResponse,
) -> (Client, SaslAuthenticateResponse) {
    let mut client = Client::connect(rig.addresses()[1]);
    let (id, hmac) = (token.token_id.clone(), token_password(KEY.as_bytes(), &token.token_id));
    let credentials = ClientCredentials::DelegationToken { id, hmac };
    let response = log_in(&mut client, "SCRAM-SHA-256", credentials);
    (client, response)
}

fn own_token() -> CreateDelegationTokenRequest {
    CreateDelegationTokenRequest {
        owner_principal_type: None,
        owner_principal_name: None,
        renewers: Vec::new(),
        max_lifetime_ms: -1,
    }
}

const ALL: DescribeDelegationTokenRequest = DescribeDelegationTokenRequest { owners: None };

#[test]
fn a_program_logs_in_with_the_token_of_a_user() {
    let rig = start(&[
        ("delegation.token.secret.key", KEY),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ]);
    let mut bob = user(&rig, "bob");
    let token = bob.call(3, &own_token());
    assert_eq!((token.error_code, &*token.principal_name), (0, "bob"));
    let rig = rig.restart();
    let (mut program, login) = with_token(&rig, &token);
    assert_eq!(login.error_code, 0, "{:?}", login.error_message);
    assert!(login.session_lifetime_ms > 0, "the session ends with the token");
    // The program has the principal of the owner, but cannot make more tokens.
    assert_eq!(program.call(12, &MetadataRequest::default()).topics, []);
    assert_eq!(program.call(3, &own_token()).error_code, 64);
    assert_eq!(program.call(3, &ALL).error_code, 64);
    // Only the owner sees and changes the token.
    let (mut bob, mut eve) = (user(&rig, "bob"), user(&rig, "eve"));
    let seen = bob.call(3, &ALL).tokens;
    assert_eq!((seen.len(), &seen[0].hmac), (1, &token.hmac));
    assert_eq!(eve.call(3, &ALL).tokens, []);
    let renew = RenewDelegationTokenRequest { hmac: token.hmac.clone(), renew_period_ms: -1 };
    assert_eq!(eve.call(2, &renew).error_code, 63);
    assert_eq!(bob.call(2, &renew).error_code, 0);
    // Nor can a user get a token for another one.
    let for_bob = CreateDelegationTokenRequest {
        owner_principal_type: Some("User".to_owned()),
        owner_principal_name: Some("bob".to_owned()),
        ..own_token()
    };
    assert_eq!(eve.call(3, &for_bob).error_code, 65);
    let hmac = token.hmac.clone();
    let expire = ExpireDelegationTokenRequest { hmac, expiry_time_period_ms: -1 };
    assert_eq!(bob.call(2, &expire).error_code, 0);
    assert_eq!(with_token(&rig, &token).1.error_code, 58, "the token was removed");
}

#[test]
fn a_renewer_finds_its_tokens() {
    let rig = start(&[("delegation.token.secret.key", KEY)]);
    let renewers = vec![CreatableRenewers {
        principal_type: "User".to_owned(),
        principal_name: "eve".to_owned(),
    }];
    let token = CreateDelegationTokenRequest { renewers, ..own_token() };
    assert_eq!(user(&rig, "bob").call(3, &token).error_code, 0);
    let mut eve = user(&rig, "eve");
    let mut owners_of = |name: &str| {
        let principal_name = name.to_owned();
        let owner = DescribeDelegationTokenOwner { principal_type: "User".into(), principal_name };
        let tokens = eve.call(3, &DescribeDelegationTokenRequest { owners: Some(vec![owner]) });
        tokens.tokens.into_iter().map(|token| token.principal_name).collect::<Vec<_>>()
    };
    assert_eq!(owners_of("eve"), ["bob"]);
    assert_eq!(owners_of("bob"), ["bob"]);
    assert!(owners_of("ann").is_empty());
}

#[test]
fn tokens_need_a_key_and_a_client_that_is_known() {
    let rig = start(&[]);
    assert_eq!(rig.client().call(3, &own_token()).error_code, 64);
    assert_eq!(user(&rig, "bob").call(3, &own_token()).error_code, 61);
    assert_eq!(user(&rig, "bob").call(3, &ALL).error_code, 61);
}
