//! AlterConfigs (key 33, v0–2): replaces all settings of a resource. The controller decides it.
//! Newer clients send IncrementalAlterConfigs.

use kalda_controller::Decision;
use kalda_extensions::settings::TOPIC_RULE;
use kalda_metadata::{Level, ResourceType};
use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::cluster::security::ListenerKind;
use crate::coordinators::shares::dead_letters;
use crate::node::{Node, locations};
use crate::requests::broker_settings;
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
        for resource in std::mem::take(&mut self.resources) {
            let changes = resource.configs.iter().map(|it| (it.name.as_str(), it.value.as_deref()));
            let (resource_type, name) = (resource.resource_type, &resource.resource_name);
            let checked = match forbidden_change(cx, resource_type, name, changes.clone()) {
                Some(text) => Err((ErrorCode::PolicyViolation, text)),
                None if resource_type == ResourceType::Broker as i8 => {
                    let after = changes
                        .filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())))
                        .collect_tree();
                    let checked = broker_settings::check(cx, name, after).await;
                    checked.map_err(|text| (ErrorCode::InvalidRequest, text))
                }
                None if resource_type == ResourceType::Group as i8 => check_group(cx, changes),
                None => Ok(()),
            };
            match checked {
                Ok(()) => self.resources.push(resource),
                Err((error, text)) => response.responses.push(AlterConfigsResourceResponse {
                    error_code: error.code(),
                    error_message: Some(text),
                    resource_type,
                    resource_name: name.clone(),
                }),
            }
        }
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

/// Checks the settings of a group that depend on those of the brokers.
pub(super) fn check_group<'a>(
    cx: &RequestContext,
    changes: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), (ErrorCode, String)> {
    if cx.place == ListenerKind::Controllers {
        return Ok(());
    }
    dead_letters::check_settings(&cx.broker.node, changes)
        .map_err(|text| (ErrorCode::InvalidConfig, text))
}

/// Why this broker refuses a change of broker settings. A controller does not know which files, stores and servers
/// the operators of the brokers allow, and Apache Kafka would store a rule for topics without enforcing it.
pub(super) fn forbidden_change<'a>(
    cx: &RequestContext,
    resource_type: i8,
    name: &str,
    changes: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
) -> Option<String> {
    if resource_type != ResourceType::Broker as i8 {
        return None;
    }
    let sets_rule =
        changes.clone().any(|(name, value)| value.is_some() && name.starts_with(TOPIC_RULE));
    if sets_rule && let Some(which) = controller_without_rules(&cx.broker.node) {
        return Some(format!("Rules for topics need Kalda, also on {which}."));
    }
    (cx.place == ListenerKind::Clients)
        .then(|| locations::check_change(&cx.broker.node, name, changes).err())?
}

fn controller_without_rules(node: &Node) -> Option<String> {
    let image = node.image();
    match image.controller_below(Level::RELEASE_0_2, node.id) {
        Some(id) => Some(format!("controller {id}. If it is gone, unregister it")),
        None if image.controllers.is_empty() && !node.config.roles.controller => {
            Some("the controllers".to_owned())
        }
        None => None,
    }
}
