//! The probes of `every_version` for ACLs, quotas and credentials, none of which exist in a new
//! cluster.

use kalda_protocol::ApiKey;
use kalda_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, OpData, RequestEntryData,
};
use kalda_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kalda_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use kalda_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use kalda_protocol::messages::describe_acls::DescribeAclsRequest;
use kalda_protocol::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest,
};
use kalda_protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, UserName,
};

use crate::client::Client;

const SECURITY_DISABLED: i16 = 54;
/// DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
const NOT_ALLOWED: i16 = 64;

/// Returns the error codes in a response; `None` for other APIs.
pub(crate) fn probe(
    client: &mut Client,
    key: ApiKey,
    version: i16,
    is_known: bool,
) -> Option<Vec<i16>> {
    Some(match key {
        ApiKey::DescribeAcls | ApiKey::CreateAcls | ApiKey::DeleteAcls => {
            assert_eq!(acls(client, key, version), [SECURITY_DISABLED], "{key:?} v{version}");
            Vec::new()
        }
        ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => {
            assert_eq!(token(client, key, version), NOT_ALLOWED, "{key:?} v{version}");
            Vec::new()
        }
        ApiKey::DescribeClientQuotas => {
            let entity_type = if is_known { "user" } else { "planet" }.to_owned();
            let any = ComponentData { entity_type, match_type: 2, r#match: None };
            let request = DescribeClientQuotasRequest { components: vec![any], strict: false };
            let response = client.call(version, &request);
            assert_eq!(response.entries, is_known.then(Vec::new));
            vec![response.error_code]
        }
        ApiKey::AlterClientQuotas => {
            let entity =
                EntityData { entity_type: "user".to_owned(), entity_name: Some("u".to_owned()) };
            // A quota must be above 0. Removing a missing one succeeds.
            let op = OpData { key: "producer_byte_rate".to_owned(), value: 0.0, remove: is_known };
            let entry = RequestEntryData { entity: vec![entity], ops: vec![op] };
            let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
            client.call(version, &request).entries.iter().map(|entry| entry.error_code).collect()
        }
        ApiKey::DescribeUserScramCredentials => {
            let users = (!is_known).then(|| vec![UserName { name: "u".to_owned() }]);
            let response = client.call(version, &DescribeUserScramCredentialsRequest { users });
            assert_eq!(response.error_code, 0);
            response.results.iter().map(|result| result.error_code).collect()
        }
        ApiKey::AlterUserScramCredentials => {
            let (name, mechanism) = ("u".to_owned(), 1);
            let deletion = ScramCredentialDeletion { name: "v".to_owned(), mechanism };
            let upsertion = ScramCredentialUpsertion {
                name,
                mechanism,
                iterations: 4096,
                ..ScramCredentialUpsertion::default()
            };
            let request = AlterUserScramCredentialsRequest {
                deletions: if is_known { Vec::new() } else { vec![deletion] },
                upsertions: if is_known { vec![upsertion] } else { Vec::new() },
                ..Default::default()
            };
            let response = client.call(version, &request);
            response.results.iter().map(|result| result.error_code).collect()
        }
        _ => return None,
    })
}

fn acls(client: &mut Client, key: ApiKey, version: i16) -> Vec<i16> {
    match key {
        ApiKey::DescribeAcls => {
            vec![client.call(version, &DescribeAclsRequest::default()).error_code]
        }
        ApiKey::CreateAcls => {
            let request = CreateAclsRequest { creations: vec![AclCreation::default()] };
            client.call(version, &request).results.iter().map(|one| one.error_code).collect()
        }
        _ => {
            let request = DeleteAclsRequest { filters: vec![DeleteAclsFilter::default()] };
            let response = client.call(version, &request);
            response.filter_results.iter().map(|one| one.error_code).collect()
        }
    }
}

fn token(client: &mut Client, key: ApiKey, version: i16) -> i16 {
    use kalda_protocol::messages as api;
    match key {
        ApiKey::CreateDelegationToken => {
            let request = api::create_delegation_token::CreateDelegationTokenRequest::default();
            client.call(version, &request).error_code
        }
        ApiKey::RenewDelegationToken => {
            let request = api::renew_delegation_token::RenewDelegationTokenRequest::default();
            client.call(version, &request).error_code
        }
        ApiKey::ExpireDelegationToken => {
            let request = api::expire_delegation_token::ExpireDelegationTokenRequest::default();
            client.call(version, &request).error_code
        }
        _ => {
            let request = api::describe_delegation_token::DescribeDelegationTokenRequest::default();
            client.call(version, &request).error_code
        }
    }
}
