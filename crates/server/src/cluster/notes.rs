//! Changes the settings in which brokers keep state. The broker asks the controller in its own name.

use kalda_metadata::ConfigResource;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::Cluster;

/// The operations of IncrementalAlterConfigs, with their numbers in the request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Set = 0,
    Append = 2,
    Subtract = 3,
}

impl Cluster {
    /// The error is the controller's, with its text. It is `REQUEST_TIMED_OUT` if no controller responds.
    pub(crate) async fn note(
        &self,
        resource: &ConfigResource,
        name: &str,
        change: Change,
        value: String,
    ) -> Result<(), (ErrorCode, String)> {
        let config = AlterableConfig {
            name: name.to_owned(),
            config_operation: change as i8,
            value: Some(value),
        };
        let resource = AlterConfigsResource {
            resource_type: resource.kind as i8,
            resource_name: resource.name.to_string(),
            configs: vec![config],
        };
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let response = self.controller_channel.call(self, &request).await;
        let response = response.map_err(|it| (ErrorCode::RequestTimedOut, it.to_string()))?;
        let result = response.responses.into_iter().next();
        let code = result.as_ref().and_then(|it| ErrorCode::from_code(it.error_code));
        match code.unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(()),
            code => {
                let text = result.and_then(|it| it.error_message);
                Err((code, text.unwrap_or_else(|| code.to_string())))
            }
        }
    }
}
