//! AlterConfigs (key 33, v0–2): replaces all settings of a resource. The controller decides it.
//! Newer clients send IncrementalAlterConfigs.

use kalda_controller::Decision;
use kalda_metadata::ResourceType;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::cluster::security::ListenerKind;
use crate::node::locations;
use crate::requests::controlled::{Controlled, OwnPart};
use crate::requests::dispatch::RequestContext;

impl ControllerRequest for AlterConfigsRequest {
    fn decide(&self, with: &mut Deciding<'_>, _version: i16) -> Decision<AlterConfigsResponse> {
        with.controller.alter_configs(self)
    }

    fn refused(&self, error: ErrorCode, message: &str) -> AlterConfigsResponse {
        let responses = self.resources.iter().map(|resource| AlterConfigsResourceResponse {
            error_code: error.code(),
            error_message: Some(message.to_owned()),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
        });
        let responses = responses.collect();
        AlterConfigsResponse { responses, ..AlterConfigsResponse::default() }
    }

    fn error_of(response: &AlterConfigsResponse) -> i16 {
        response.responses.first().map_or(0, |resource| resource.error_code)
    }
}

impl Controlled for AlterConfigsRequest {
    async fn take_own_part(&mut self, cx: &RequestContext) -> OwnPart<AlterConfigsResponse> {
        let mut response = AlterConfigsResponse::default();
        self.resources.retain(|resource| {
            let changes = resource.configs.iter().map(|it| (it.name.as_str(), it.value.as_deref()));
            let (resource_type, name) = (resource.resource_type, &resource.resource_name);
            let Some(text) = forbidden_location(cx, resource_type, name, changes) else {
                return true;
            };
            response.responses.push(AlterConfigsResourceResponse {
                error_code: ErrorCode::PolicyViolation.code(),
                error_message: Some(text),
                resource_type,
                resource_name: name.clone(),
            });
            false
        });
        match (response.responses.is_empty(), self.resources.is_empty()) {
            (true, _) => OwnPart::None,
            (false, true) => OwnPart::All(response),
            (false, false) => OwnPart::Some(response),
        }
    }

    fn add_own_part(response: &mut AlterConfigsResponse, own: AlterConfigsResponse) {
        response.responses.extend(own.responses);
    }
}

/// Why this broker refuses settings that name a file, a store or a server. A controller does not know what
/// the operators of the brokers allow.
pub(super) fn forbidden_location<'a>(
    cx: &RequestContext,
    resource_type: i8,
    name: &str,
    changes: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
) -> Option<String> {
    let is_checked =
        resource_type == ResourceType::Broker as i8 && cx.place == ListenerKind::Clients;
    is_checked.then(|| locations::check_change(&cx.broker.node, name, changes).err())?
}
