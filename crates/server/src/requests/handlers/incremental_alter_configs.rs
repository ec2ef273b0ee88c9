//! IncrementalAlterConfigs (key 44, v0–1, KIP-339): sets, deletes, appends to and subtracts from
//! single settings of a resource. The controller decides it, except for the log levels of this
//! node.

use kalda_controller::Decision;
use kalda_metadata::config::{OnlyAtStart, only_at_start};
use kalda_metadata::{ConfigResource, ResourceType};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::alter_configs::{check_group, forbidden_change};
use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::cluster::security::ListenerKind;
use crate::config::{cordoned, dynamic_listeners};
use crate::node::log_levels;
use crate::requests::broker::Broker;
use crate::requests::broker_settings;
use crate::requests::controlled::{Controlled, OwnPart};
use crate::requests::dispatch::RequestContext;

/// The operation that removes a setting.
const DELETE: i8 = 1;

impl ControllerRequest for IncrementalAlterConfigsRequest {
    fn decide(
        &self,
        with: &mut Deciding<'_>,
        _version: i16,
    ) -> Decision<IncrementalAlterConfigsResponse> {
        with.controller.incremental_alter_configs(self)
    }

    fn refused(&self, error: ErrorCode, message: &str) -> IncrementalAlterConfigsResponse {
        let responses = self.resources.iter().map(|resource| AlterConfigsResourceResponse {
            error_code: error.code(),
            error_message: Some(message.to_owned()),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
        });
        let responses = responses.collect();
        IncrementalAlterConfigsResponse { responses, ..IncrementalAlterConfigsResponse::default() }
    }

    fn error_of(response: &IncrementalAlterConfigsResponse) -> i16 {
        response.responses.first().map_or(0, |resource| resource.error_code)
    }
}

impl Controlled for IncrementalAlterConfigsRequest {
    async fn take_own_part(
        &mut self,
        cx: &RequestContext,
    ) -> OwnPart<IncrementalAlterConfigsResponse> {
        let mut others = Vec::new();
        let mut responses = Vec::new();
        for resource in std::mem::take(&mut self.resources) {
            let changes = resource.configs.iter().map(|it| {
                (it.name.as_str(), it.value.as_deref().filter(|_| it.config_operation != DELETE))
            });
            let forbidden = forbidden_change(
                cx,
                resource.resource_type,
                &resource.resource_name,
                changes.clone(),
            );
            let altered = match ResourceType::from_wire(resource.resource_type) {
                Some(ResourceType::BrokerLogger) => check_node(&cx.broker, &resource.resource_name)
                    .and_then(|()| log_levels::alter(&resource.configs, self.validate_only)),
                // The controller does not know the log directories of a broker.
                Some(ResourceType::Broker)
                    if cx.place == ListenerKind::Controllers && adds_cordoned(cx, &resource) =>
                {
                    let text = format!("{} can only be set through the broker", cordoned::KEY);
                    Err((ErrorCode::InvalidConfig, text))
                }
                Some(ResourceType::Broker) if forbidden.is_some() => {
                    Err((ErrorCode::PolicyViolation, forbidden.unwrap_or_default()))
                }
                Some(ResourceType::Broker) => match check_broker(cx, &resource).await {
                    Ok(()) => {
                        others.push(resource);
                        continue;
                    }
                    Err(problem) => Err((ErrorCode::InvalidRequest, problem)),
                },
                Some(ResourceType::Group)
                    if let Err(refusal) = check_group(cx, changes.clone()) =>
                {
                    Err(refusal)
                }
                _ => {
                    others.push(resource);
                    continue;
                }
            };
            let (error, error_message) = match altered {
                Ok(()) => (ErrorCode::None, None),
                Err((error, text)) => (error, Some(text)),
            };
            responses.push(AlterConfigsResourceResponse {
                error_code: error.code(),
                error_message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
            });
        }
        self.resources = others;
        if responses.is_empty() {
            return OwnPart::None;
        }
        let response = IncrementalAlterConfigsResponse { responses, ..Default::default() };
        if self.resources.is_empty() { OwnPart::All(response) } else { OwnPart::Some(response) }
    }

    fn add_own_part(
        response: &mut IncrementalAlterConfigsResponse,
        own: IncrementalAlterConfigsResponse,
    ) {
        response.responses.extend(own.responses);
    }
}

async fn check_broker(cx: &RequestContext, resource: &AlterConfigsResource) -> Result<(), String> {
    let mut after = broker_settings::stored(&cx.broker.node, &resource.resource_name);
    for AlterableConfig { name, config_operation, value } in &resource.configs {
        let needs_whole = dynamic_listeners::KEYS.contains(&&**name)
            || only_at_start(name) == Some(OnlyAtStart::Refused);
        if *config_operation > DELETE && needs_whole {
            return Err(format!("Set {name} as a whole."));
        }
        match value.clone().filter(|_| *config_operation != DELETE) {
            Some(value) => after.insert(name.clone(), value),
            None => after.remove(name),
        };
    }
    broker_settings::check(cx, &resource.resource_name, after).await
}

/// Whether a request cordons log directories that were not.
fn adds_cordoned(cx: &RequestContext, resource: &AlterConfigsResource) -> bool {
    let key =
        ConfigResource { kind: ResourceType::Broker, name: resource.resource_name.as_str().into() };
    let image = cx.broker.node.image();
    let known = image.configs.value(&key, cordoned::KEY).unwrap_or_default();
    let changes = resource.configs.iter().filter(|change| change.name == cordoned::KEY);
    let mut values = changes.filter_map(|change| change.value.as_deref());
    values.any(|value| {
        cordoned::entries(value).any(|it| !cordoned::entries(known).any(|old| old == it))
    })
}

/// A request for log levels must reach their own node.
fn check_node(broker: &Broker, name: &str) -> Result<(), (ErrorCode, String)> {
    let node = broker.node.id;
    if name == node.to_string() {
        return Ok(());
    }
    let text = format!("Unexpected node id. Expected {node}, but received {name}");
    Err((ErrorCode::InvalidRequest, text))
}
