//! DescribeUserScramCredentials and AlterUserScramCredentials (keys 50 and 51, v0, KIP-554): the
//! users with credentials in the metadata. The controller decides changes.

use std::collections::BTreeMap;

use kalda_controller::Decision;
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
};
use kalda_protocol::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::requests::controlled::Controlled;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for DescribeUserScramCredentialsRequest {
    async fn handle(self, cx: &RequestContext) -> DescribeUserScramCredentialsResponse {
        let image = cx.broker.node.image();
        let mut known: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
        for credential in image.scram_credentials() {
            let info = CredentialInfo {
                mechanism: credential.mechanism,
                iterations: credential.iterations,
            };
            known.entry(&credential.name).or_default().push(info);
        }
        // How often the request names each user.
        let mut wanted: BTreeMap<&str, usize> = BTreeMap::new();
        for user in self.users.iter().flatten() {
            *wanted.entry(&user.name).or_default() += 1;
        }
        if wanted.is_empty() {
            wanted = known.keys().map(|user| (*user, 1)).collect_tree();
        }
        let results = wanted.into_iter().map(|(user, times)| match known.get(user) {
            _ if times > 1 => failed(
                user,
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request: ",
            ),
            None => failed(
                user,
                ErrorCode::ResourceNotFound,
                "Attempt to describe a user credential that does not exist: ",
            ),
            Some(infos) => DescribeUserScramCredentialsResult {
                user: user.to_owned(),
                error_message: None,
                credential_infos: infos.clone(),
                ..DescribeUserScramCredentialsResult::default()
            },
        });
        DescribeUserScramCredentialsResponse {
            error_message: None,
            results: results.collect(),
            ..DescribeUserScramCredentialsResponse::default()
        }
    }
}

fn failed(user: &str, error: ErrorCode, text: &str) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult {
        user: user.to_owned(),
        error_code: error.code(),
        error_message: Some(format!("{text}{user}")),
        ..DescribeUserScramCredentialsResult::default()
    }
}

impl ControllerRequest for AlterUserScramCredentialsRequest {
    fn decide(
        &self,
        with: &mut Deciding<'_>,
        _version: i16,
    ) -> Decision<AlterUserScramCredentialsResponse> {
        with.controller.alter_scram_credentials(self)
    }

    fn refused(&self, error: ErrorCode, message: &str) -> AlterUserScramCredentialsResponse {
        let deleted = self.deletions.iter().map(|it| &it.name);
        let users = deleted.chain(self.upsertions.iter().map(|it| &it.name));
        let users = users.chain(self.kalda_restored.iter().map(|it| &it.name));
        let results = users.map(|user| AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: error.code(),
            error_message: Some(message.to_owned()),
        });
        let results = results.collect();
        AlterUserScramCredentialsResponse { results, ..Default::default() }
    }

    fn error_of(response: &AlterUserScramCredentialsResponse) -> i16 {
        response.results.first().map_or(0, |result| result.error_code)
    }
}

impl Controlled for AlterUserScramCredentialsRequest {}
