//! ApiVersions (key 18, v0–5): the supported APIs and versions, and the finalized features (KIP-35,
//! KIP-511, KIP-584). From v3 on, the request has the client's name and version, from
//! v5 on the node that the client wants to reach (KIP-1242). The response
//! header is version 0 in all versions.

use kalda_controller::SUPPORTED_FEATURES;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};

use crate::cluster::security::ListenerKind;
use crate::requests::dispatch::{APIS, Handle, RequestContext};
use crate::requests::metrics::Software;
use kalda_controller::KRAFT_VERSION;

/// The context has this version if the broker does not support the version of the request.
pub(crate) const UNSUPPORTED: i16 = i16::MIN;

impl Handle for ApiVersionsRequest {
    async fn handle(self, cx: &RequestContext) -> ApiVersionsResponse {
        let named = cx.version < 3
            || (is_software_name(&self.client_software_name)
                && is_software_name(&self.client_software_version));
        if !named {
            return failure(ErrorCode::InvalidRequest, Vec::new());
        }
        if let Some(cluster) = &self.cluster_id
            && (*cluster != cx.broker.node.cluster_id || self.node_id != cx.broker.node.id.0)
        {
            return failure(ErrorCode::RebootstrapRequired, Vec::new());
        }
        if cx.version >= 3 {
            let (name, version) = (self.client_software_name, self.client_software_version);
            cx.broker.clients.connections.count(&cx.peer, Software { name, version });
        }
        let image = cx.broker.node.image();
        let is_controllers = cx.broker.is_controller_listener(&cx.peer);
        let place = if is_controllers { ListenerKind::Controllers } else { ListenerKind::Clients };
        let served = APIS.iter().filter(|api| api.is_served(place));
        // Clients before v4 cannot read a feature with minimum level 0 (KAFKA-17011).
        let shown = SUPPORTED_FEATURES.iter().filter(|(_, min, _)| cx.version >= 4 || *min > 0);
        let supported = shown.map(|(name, min, max)| SupportedFeatureKey {
            name: (*name).to_owned(),
            min_version: *min,
            max_version: *max,
        });
        let finalized = image.features.iter().map(|(name, level)| FinalizedFeatureKey {
            name: name.clone(),
            max_version_level: *level,
            min_version_level: *level,
        });
        let kraft_version = cx.broker.node.kraft_version();
        let of_quorum = (kraft_version > 0).then(|| FinalizedFeatureKey {
            name: KRAFT_VERSION.to_owned(),
            max_version_level: kraft_version,
            min_version_level: kraft_version,
        });
        ApiVersionsResponse {
            error_code: ErrorCode::None.code(),
            api_keys: served.map(entry).collect(),
            throttle_time_ms: 0,
            supported_features: supported.collect(),
            finalized_features_epoch: image.end_offset.0,
            finalized_features: finalized.chain(of_quorum).collect(),
            zk_migration_ready: false,
        }
    }
}

/// The response to an unsupported version. It has only the supported versions of this API.
pub(crate) fn unsupported(_cx: &RequestContext) -> ApiVersionsResponse {
    let own = APIS.iter().filter(|api| api.key == kalda_protocol::ApiKey::ApiVersions);
    failure(ErrorCode::UnsupportedVersion, own.map(entry).collect())
}

fn failure(error: ErrorCode, api_keys: Vec<ApiVersion>) -> ApiVersionsResponse {
    ApiVersionsResponse { error_code: error.code(), api_keys, ..ApiVersionsResponse::default() }
}

fn entry(api: &crate::requests::dispatch::Api) -> ApiVersion {
    let versions = api.advertised();
    ApiVersion {
        api_key: api.key.value(),
        min_version: *versions.start(),
        max_version: *versions.end(),
    }
}

/// Whether a name has only letters, digits, dots and dashes, and starts and ends with a letter or
/// digit (KIP-511).
fn is_software_name(name: &str) -> bool {
    let is_mark = |char: char| matches!(char, '.' | '-');
    !name.is_empty()
        && name.chars().all(|char| char.is_ascii_alphanumeric() || is_mark(char))
        && !name.starts_with(is_mark)
        && !name.ends_with(is_mark)
}

#[cfg(test)]
mod tests {
    use super::is_software_name;

    #[test]
    fn software_names() {
        assert!(is_software_name("apache-kafka-java"));
        assert!(is_software_name("4.1.0"));
        for name in ["", "-a", "a.", "a b", "a_b"] {
            assert!(!is_software_name(name), "{name}");
        }
    }
}
