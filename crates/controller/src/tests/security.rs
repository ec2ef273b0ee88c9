//! Tests of quotas, credentials and delegation tokens.

use kalda_model::WallMs;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, OpData, RequestEntryData,
};
use kalda_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kalda_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use kalda_protocol::messages::create_delegation_token::{
    CreatableRenewers, CreateDelegationTokenRequest,
};
use kalda_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use kalda_protocol::stored::metadata::{
    ClientQuotaRecord, EntityData as StoredEntity, MetadataRecord,
};

use kalda_security::Principal;
use kalda_security::sasl::ScramMechanism;
use kalda_security::sasl::scram::{HashedUser, ScramCredential};

use super::cluster::Cluster;
use crate::TokenCaller;

const RATE: &str = "producer_byte_rate";

fn quota(entity: &[(&str, Option<&str>)], key: &str) -> MetadataRecord {
    let part = |(entity_type, name): &(&str, Option<&str>)| StoredEntity {
        entity_type: (*entity_type).to_owned(),
        entity_name: name.map(str::to_owned),
    };
    MetadataRecord::ClientQuota(ClientQuotaRecord {
        entity: entity.iter().map(part).collect(),
        key: key.to_owned(),
        value: 1024.0,
        remove: false,
    })
}

#[test]
fn quotas_are_set_changed_and_removed() {
    let mut cluster = Cluster::with_brokers(1);
    let both = [("client-id", None), ("user", Some("u"))];
    cluster.replay(&[quota(&both, RATE), quota(&both, "request_percentage")]);
    let mut alter = |entity: &[(&str, Option<&str>)], value: Option<f64>| {
        let entity = entity.iter().map(|(entity_type, name)| EntityData {
            entity_type: (*entity_type).to_owned(),
            entity_name: name.map(str::to_owned),
        });
        let (key, remove) = (RATE.to_owned(), value.is_none());
        let op = OpData { key, value: value.unwrap_or_default(), remove };
        let entry = RequestEntryData { entity: entity.collect(), ops: vec![op] };
        let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
        let decision = cluster.controller().alter_client_quotas(&request);
        let written = decision.records.len();
        let code =
            cluster.decide(|it, _, _| it.alter_client_quotas(&request)).entries[0].error_code;
        (code, written, cluster.image.client_quotas().count())
    };
    assert_eq!(alter(&both, Some(1024.0)), (0, 0, 2), "the same value");
    // The order of the parts does not matter.
    assert_eq!(alter(&[both[1], both[0]], Some(7.0)), (0, 1, 2));
    assert_eq!(alter(&both, None), (0, 1, 1));
    assert_eq!(alter(&both, None), (0, 0, 1));
    assert_eq!(alter(&[("user", None)], Some(7.0)), (0, 1, 2));
    assert_eq!(alter(&[("user", None)], Some(-7.0)), (42, 0, 2));
    assert_eq!(alter(&[("group", None)], Some(7.0)), (42, 0, 2));
}

#[test]
fn credentials_are_set_and_removed() {
    let mut cluster = Cluster::with_brokers(1);
    let mut alter = |deleted: &[(&str, i8)], set: &[(&str, i8, i32)]| {
        let deletion = |(name, mechanism): &(&str, i8)| ScramCredentialDeletion {
            name: (*name).into(),
            mechanism: *mechanism,
        };
        let upsertion =
            |(name, mechanism, iterations): &(&str, i8, i32)| ScramCredentialUpsertion {
                name: (*name).into(),
                mechanism: *mechanism,
                iterations: *iterations,
                ..ScramCredentialUpsertion::default()
            };
        let request = AlterUserScramCredentialsRequest {
            deletions: deleted.iter().map(deletion).collect(),
            upsertions: set.iter().map(upsertion).collect(),
            ..Default::default()
        };
        let response = cluster.decide(|it, _, _| it.alter_scram_credentials(&request));
        let codes: Vec<_> = response.results.iter().map(|result| result.error_code).collect();
        (codes, cluster.image.scram_credentials().count())
    };
    // Both mechanisms at once, which Kafka refuses.
    assert_eq!(alter(&[], &[("u", 1, 4096), ("u", 2, 4096)]), (vec![0], 2));
    // RESOURCE_NOT_FOUND, then UNACCEPTABLE_CREDENTIAL for too few iterations and for no name.
    assert_eq!(alter(&[("v", 1)], &[("w", 1, 4095)]), (vec![91, 93], 2));
    assert_eq!(alter(&[], &[("", 1, 4096)]), (vec![93], 2));
    // UNSUPPORTED_SASL_MECHANISM: the other credential of the user does not change either.
    assert_eq!(alter(&[], &[("x", 1, 4096), ("x", 7, 4096)]), (vec![33], 2));
    // DUPLICATE_RESOURCE
    assert_eq!(alter(&[("u", 1)], &[("u", 1, 4096)]), (vec![92], 2));
    assert_eq!(alter(&[("u", 1)], &[]), (vec![0], 1));
}

#[test]
fn entries_are_created_once_and_deleted_by_filters() {
    let mut cluster = Cluster::with_brokers(1);
    let creation = |name: &str, operation: i8| AclCreation {
        resource_type: 2,
        resource_name: name.to_owned(),
        resource_pattern_type: 3,
        principal: "User:bob".to_owned(),
        host: "*".to_owned(),
        operation,
        permission_type: 3,
    };
    let mut create = |creations: Vec<AclCreation>| {
        let request = CreateAclsRequest { creations };
        let response = cluster.decide(|it, _, _| it.create_acls(&request));
        let codes: Vec<_> = response.results.iter().map(|result| result.error_code).collect();
        (codes, cluster.image.acls().count())
    };
    let (read, write) = (creation("a", 3), creation("a", 4));
    assert_eq!(create(vec![read.clone(), write, read.clone()]), (vec![0, 0, 0], 2));
    assert_eq!(create(vec![read, creation("b", 3), creation("", 3)]), (vec![0, 0, 42], 3));
    let filter = |name: Option<&str>, operation: i8| DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: name.map(str::to_owned),
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation,
        permission_type: 1,
    };
    // Both filters find the entry for reading `a`. The one for writing it stays (CVE-2024-27309).
    let filters = vec![filter(Some("a"), 3), filter(None, 3)];
    let request = DeleteAclsRequest { filters };
    let response = cluster.decide(|it, _, _| it.delete_acls(&request));
    let found: Vec<_> = response.filter_results.iter().map(|it| it.matching_acls.len()).collect();
    assert_eq!(found, [1, 2]);
    let left: Vec<_> = cluster.image.acls().map(|acl| acl.operation).collect();
    assert_eq!(left, [4]);
}

#[test]
fn tokens_are_created_renewed_and_expired_by_their_owners() {
    let mut cluster = Cluster::with_brokers(1);
    let [alice, bob, eve] = ["alice", "bob", "eve"].map(Principal::user);
    let at = |principal, now_ms| TokenCaller { principal, now_ms: WallMs(now_ms) };
    let renewer =
        CreatableRenewers { principal_type: "User".to_owned(), principal_name: "bob".to_owned() };
    let request = CreateDelegationTokenRequest {
        owner_principal_type: None,
        owner_principal_name: None,
        renewers: vec![renewer],
        max_lifetime_ms: 5000,
    };
    let create = |cluster: &mut Cluster, request: &CreateDelegationTokenRequest| {
        cluster.decide(|it, _, _| it.create_delegation_token(request, at(&alice, 1000)))
    };
    assert_eq!(create(&mut cluster, &request).error_code, 61, "there is no key");
    let mut set = |name: &str, value: &str| {
        cluster.static_config.insert(name.to_owned(), value.to_owned());
    };
    set("delegation.token.secret.key", "key");
    set("delegation.token.expiry.time.ms", "2000");
    let for_the_node = CreateDelegationTokenRequest {
        owner_principal_type: Some("Node".to_owned()),
        owner_principal_name: Some("itself".to_owned()),
        ..request.clone()
    };
    assert_eq!(
        create(&mut cluster, &for_the_node).error_code,
        ErrorCode::InvalidPrincipalType.code()
    );
    let created = create(&mut cluster, &request);
    assert_eq!((created.error_code, &*created.principal_name), (0, "alice"));
    assert_eq!((created.expiry_timestamp_ms, created.max_timestamp_ms), (3000, 6000));
    let hmac = &created.hmac;
    let mut renew = |principal, now_ms, hmac: &[u8]| {
        cluster.decide(|it, _, _| it.renew_delegation_token(hmac, 0, at(principal, now_ms)))
    };
    assert_eq!(renew(&bob, 2000, hmac), Ok(4000));
    assert_eq!(renew(&alice, 3900, hmac), Ok(5900));
    assert_eq!(renew(&alice, 5000, hmac), Ok(6000), "the maximum");
    assert_eq!(renew(&eve, 5000, hmac), Err(ErrorCode::DelegationTokenOwnerMismatch));
    assert_eq!(renew(&alice, 5000, b"guess"), Err(ErrorCode::DelegationTokenNotFound));
    assert_eq!(renew(&alice, 6001, hmac), Err(ErrorCode::DelegationTokenExpired));
    cluster.decide(|it, _, _| it.remove_expired_tokens(WallMs(6000)));
    assert_eq!(cluster.image.delegation_tokens().count(), 1);
    cluster.decide(|it, _, _| it.remove_expired_tokens(WallMs(6001)));
    assert_eq!(cluster.image.delegation_tokens().count(), 0);
    // A negative period removes a token at once.
    let created = create(&mut cluster, &request);
    let mut expire = |period_ms| {
        let caller = at(&alice, 1500);
        cluster.decide(|it, _, _| it.expire_delegation_token(&created.hmac, period_ms, caller))
    };
    assert_eq!(expire(10), Ok(1510));
    assert_eq!(expire(-1), Ok(-1));
    assert_eq!(expire(-1), Err(ErrorCode::DelegationTokenNotFound));
    let mut wrong = request;
    wrong.renewers[0].principal_type = "Group".to_owned();
    assert_eq!(create(&mut cluster, &wrong).error_code, 67);
}

#[test]
fn the_initial_user_is_created_once_and_its_tokens_end_with_it() {
    let (mut cluster, mechanism) = (Cluster::with_brokers(1), ScramMechanism::Sha512);
    let credential = ScramCredential::from_password(mechanism, "p", &b"salt"[..], 4096);
    let user = HashedUser { name: "admin".into(), mechanism, credential };
    cluster.static_config.insert(crate::INITIAL_USER.into(), user.to_string());
    cluster.static_config.insert("delegation.token.secret.key".into(), "key".into());
    cluster.replay(&cluster.controller().create_initial_user());
    assert!(cluster.image.scram_credential("admin", 2).is_some());
    for owner in ["admin", "bob"] {
        let caller = TokenCaller { principal: &Principal::user(owner), now_ms: WallMs(1) };
        let request = CreateDelegationTokenRequest::default();
        cluster.decide(|controller, _, _| controller.create_delegation_token(&request, caller));
    }
    let deletions = vec![ScramCredentialDeletion { name: "admin".into(), mechanism: 2 }];
    let request = AlterUserScramCredentialsRequest { deletions, ..Default::default() };
    cluster.decide(|controller, _, _| controller.alter_scram_credentials(&request));
    let owners = Vec::from_iter(cluster.image.delegation_tokens().map(|token| &token.owner));
    assert_eq!(owners, ["User:bob"]);
    assert_eq!(cluster.controller().create_initial_user(), []);
}
