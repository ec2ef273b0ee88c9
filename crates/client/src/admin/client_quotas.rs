//! Quotas of users, client ids and IP addresses (KIP-546).

use std::collections::BTreeMap;

use kalda_model::CollectTree as _;
use kalda_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, OpData, RequestEntryData,
};
use kalda_protocol::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest,
};

use super::Admin;
use super::topics::incomplete;
use crate::{Error, Result};

/// A part of a [`QuotaEntity`], in the order in which Kafka's tools print them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum QuotaPart {
    /// The user of a client.
    User,
    /// The client id.
    ClientId,
    /// The address of a client.
    Ip,
}

impl QuotaPart {
    /// The name in requests.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        [Self::User, Self::ClientId, Self::Ip].into_iter().find(|part| part.name() == name)
    }
}

/// The clients that quotas apply to: each part with its name, or `None` for the default, which
/// applies to all names without an own quota.
pub type QuotaEntity = BTreeMap<QuotaPart, Option<String>>;

/// Which names of a part a description contains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QuotaMatch {
    /// This name.
    Name(String),
    /// The default.
    Default,
    /// All names and the default.
    Any,
}

/// The quotas of an entity, by key.
pub type Quotas = BTreeMap<String, f64>;

impl Admin {
    /// The quotas of the entities that have exactly these parts.
    ///
    /// # Errors
    /// The broker returns an error, or does not respond in time.
    pub async fn describe_client_quotas(
        &self,
        parts: &[(QuotaPart, QuotaMatch)],
    ) -> Result<Vec<(QuotaEntity, Quotas)>> {
        let components = parts.iter().map(|(part, wanted)| {
            let (match_type, name) = match wanted {
                QuotaMatch::Name(name) => (0, Some(name.clone())),
                QuotaMatch::Default => (1, None),
                QuotaMatch::Any => (2, None),
            };
            ComponentData { entity_type: part.name().to_owned(), match_type, r#match: name }
        });
        let request =
            DescribeClientQuotasRequest { components: components.collect(), strict: true };
        self.with_retries("describeClientQuotas", async || {
            let response = self.cluster.any().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            let entries = response.entries.unwrap_or_default().into_iter().map(|entry| {
                let parts = entry.entity.into_iter().filter_map(|part| {
                    Some((QuotaPart::from_name(&part.entity_type)?, part.entity_name))
                });
                let values = entry.values.into_iter().map(|value| (value.key, value.value));
                (parts.collect_tree(), values.collect_tree())
            });
            Ok(entries.collect())
        })
        .await
    }

    /// Sets quotas of one entity, or removes those without a value.
    ///
    /// # Errors
    /// The broker refuses the changes, or does not respond in time.
    pub async fn alter_client_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(String, Option<f64>)],
    ) -> Result<()> {
        let parts = entity.iter().map(|(part, name)| EntityData {
            entity_type: part.name().to_owned(),
            entity_name: name.clone(),
        });
        let ops = changes.iter().map(|(key, value)| OpData {
            key: key.clone(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        });
        let entry = RequestEntryData { entity: parts.collect(), ops: ops.collect() };
        let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
        self.with_retries("alterClientQuotas", async || {
            let broker = self.cluster.any_broker_or_active_controller().await?;
            let response = broker.call(&request).await?;
            let result = response.entries.into_iter().next().ok_or_else(incomplete)?;
            Error::check(result.error_code, result.error_message)
        })
        .await
    }
}
