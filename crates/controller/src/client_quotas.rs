//! AlterClientQuotas (KIP-546, `ClientQuotaControlManager`): writes the quotas that all brokers
//! enforce.

use std::collections::BTreeMap;

use kalda_model::CollectTree as _;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, RequestEntryData, ResponseEntryData,
};
use kalda_protocol::stored::metadata::{ClientQuotaRecord, EntityData, MetadataRecord};
use kalda_security::quota::check_alteration;

use crate::{Controller, Decision, Refusal};

impl Controller<'_> {
    /// Handles AlterClientQuotas, each entity independently. Returns no records with
    /// `validate_only`.
    #[must_use]
    pub fn alter_client_quotas(
        &self,
        request: &AlterClientQuotasRequest,
    ) -> Decision<AlterClientQuotasResponse> {
        let mut records = Vec::new();
        let mut entries = Vec::new();
        for asked in &request.entries {
            let (code, error_message) = match self.altered_quotas(asked) {
                Ok(altered) => {
                    records.extend(altered);
                    (ErrorCode::None, None)
                }
                Err(refusal) => (refusal.code, Some(refusal.message)),
            };
            let entity = asked.entity.clone();
            entries.push(ResponseEntryData { error_code: code.code(), error_message, entity });
        }
        if request.validate_only {
            records.clear();
        }
        let response =
            AlterClientQuotasResponse { entries, ..AlterClientQuotasResponse::default() };
        Decision { records, response }
    }

    /// The records that set and remove the quotas of one entity. None for values that it has.
    fn altered_quotas(&self, asked: &RequestEntryData) -> Result<Vec<MetadataRecord>, Refusal> {
        let parts = asked.entity.iter();
        let parts: Vec<_> =
            parts.map(|part| (&*part.entity_type, part.entity_name.as_deref())).collect();
        for op in &asked.ops {
            let value = (!op.remove).then_some(op.value);
            check_alteration(&parts, &op.key, value)
                .map_err(|text| Refusal::new(ErrorCode::InvalidRequest, text))?;
        }
        let entity: BTreeMap<_, _> = parts.into_iter().collect_tree();
        // Records do not have the parts of an entity in a fixed order.
        let is_of_entity = |quota: &&ClientQuotaRecord| {
            let known = quota.entity.iter();
            let known = known.map(|part| (&*part.entity_type, part.entity_name.as_deref()));
            known.collect_tree::<BTreeMap<_, _>>() == entity
        };
        let known = self.image.client_quotas().filter(is_of_entity);
        let known: BTreeMap<_, _> = known.map(|quota| (&*quota.key, quota.value)).collect_tree();
        let is_change = |key: &str, value: Option<f64>| known.get(key).copied() != value;
        let changes = asked.ops.iter().map(|op| (op, (!op.remove).then_some(op.value)));
        let changes = changes.filter(|(op, value)| is_change(&op.key, *value));
        let records = changes.map(|(op, value)| {
            let entity = asked.entity.iter().map(|part| EntityData {
                entity_type: part.entity_type.clone(),
                entity_name: part.entity_name.clone(),
            });
            MetadataRecord::ClientQuota(ClientQuotaRecord {
                entity: entity.collect(),
                key: op.key.clone(),
                value: value.unwrap_or_default(),
                remove: op.remove,
            })
        });
        Ok(records.collect())
    }
}
