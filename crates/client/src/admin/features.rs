//! The features of the cluster and their levels (KIP-584).

use std::collections::BTreeMap;

use kalda_model::{BrokerId, CollectTree as _};
use kalda_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use super::Admin;
use crate::{Error, Result};

/// The features of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Features {
    /// By name.
    pub features: Vec<Feature>,
    /// The metadata offset of the finalized levels, if the node sends it.
    pub epoch: Option<i64>,
}

/// A feature that the node supports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Feature {
    /// Its name.
    pub name: String,
    /// The lowest level that the node supports.
    pub min: i16,
    /// The highest level.
    pub max: i16,
    /// The finalized level of the cluster; 0 if the feature is off.
    pub finalized: i16,
}

/// The direction in which a level may change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FeatureUpdate {
    /// Up only.
    Upgrade,
    /// Down, if no metadata is lost.
    SafeDowngrade,
    /// Down, even if metadata is lost.
    UnsafeDowngrade,
}

impl FeatureUpdate {
    fn wire(self) -> i8 {
        match self {
            Self::Upgrade => 1,
            Self::SafeDowngrade => 2,
            Self::UnsafeDowngrade => 3,
        }
    }
}

/// Whether levels are changed or the change is only validated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum UpdateMode {
    Apply,
    ValidateOnly,
}

impl Admin {
    /// The features that a node supports, and their levels. `node` defaults to any broker, or to the
    /// active controller.
    ///
    /// # Errors
    /// The node does not respond in time.
    pub async fn describe_features(&self, node: Option<BrokerId>) -> Result<Features> {
        self.with_retries("describeFeatures", async || {
            let connection = self.this_or_any_node(node).await?;
            let versions = connection.versions_now().await?;
            let mut features: Vec<Feature> = versions
                .supported_features
                .iter()
                .map(|feature| Feature {
                    name: feature.name.clone(),
                    min: feature.min_version,
                    max: feature.max_version,
                    finalized: versions.feature_level(&feature.name),
                })
                .collect();
            features.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(Features { features, epoch: versions.finalized_features_epoch })
        })
        .await
    }

    /// Changes the levels of features and returns the result of each. Newer controllers change all
    /// or none.
    ///
    /// # Errors
    /// The controller does not respond in time.
    pub async fn update_features(
        &self,
        levels: &BTreeMap<String, i16>,
        update: FeatureUpdate,
    ) -> Result<BTreeMap<String, Result<()>>> {
        self.send_update(levels, update, UpdateMode::Apply).await
    }

    /// Validates a change of feature levels without applying it.
    ///
    /// # Errors
    /// The controller does not respond in time, or does not support validation.
    pub async fn check_feature_update(
        &self,
        levels: &BTreeMap<String, i16>,
        update: FeatureUpdate,
    ) -> Result<BTreeMap<String, Result<()>>> {
        self.send_update(levels, update, UpdateMode::ValidateOnly).await
    }

    async fn send_update(
        &self,
        levels: &BTreeMap<String, i16>,
        update: FeatureUpdate,
        mode: UpdateMode,
    ) -> Result<BTreeMap<String, Result<()>>> {
        self.with_retries("updateFeatures", async || {
            let connection = self.cluster.controller().await?;
            let version = connection.version::<UpdateFeaturesRequest>(i16::MAX)?;
            let updates = levels.iter().map(|(feature, level)| FeatureUpdateKey {
                feature: feature.clone(),
                max_version_level: *level,
                allow_downgrade: version == 0 && update != FeatureUpdate::Upgrade,
                upgrade_type: if version == 0 { 1 } else { update.wire() },
            });
            let request = UpdateFeaturesRequest {
                timeout_ms: self.server_timeout_ms(),
                feature_updates: updates.collect(),
                validate_only: mode == UpdateMode::ValidateOnly,
            };
            let response = connection.start(&request, version)?.response(&connection).await?;
            let whole = Error::from_code(response.error_code, response.error_message);
            if let Some(error) = whole {
                if error.is_stale_metadata() || response.results.is_empty() && error.is_retriable()
                {
                    return Err(error);
                }
                let all = levels.keys().map(|name| (name.clone(), Err(error.clone())));
                return Ok(all.collect_tree());
            }
            // From version 2 on a successful response lists no features.
            let mut outcomes: BTreeMap<String, Result<()>> =
                levels.keys().map(|name| (name.clone(), Ok(()))).collect_tree();
            for result in response.results {
                let outcome = Error::check(result.error_code, result.error_message);
                outcomes.insert(result.feature, outcome);
            }
            Ok(outcomes)
        })
        .await
    }
}
