//! AlterUserScramCredentials (KIP-554, `ScramControlManager`): sets and removes the credentials of
//! users.

use std::collections::BTreeMap;

use kalda_metadata::Notes;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, RestoredScramCredential, ScramCredentialUpsertion,
};
use kalda_protocol::stored::metadata::{MetadataRecord, RemoveUserScramCredentialRecord};
use kalda_security::Principal;
use kalda_security::sasl::ScramMechanism;
use kalda_security::sasl::scram::{HashedUser, ScramCredential, check_iterations};

use crate::delegation_tokens::removal;
use crate::internal_topics::setting;
use crate::{Controller, Decision, Refusal};

/// The setting with a user that a new cluster begins with.
pub const INITIAL_USER: &str = "scram.initial.user";

impl Controller<'_> {
    /// Handles AlterUserScramCredentials, each user independently.
    #[must_use]
    pub fn alter_scram_credentials(
        &self,
        request: &AlterUserScramCredentialsRequest,
    ) -> Decision<AlterUserScramCredentialsResponse> {
        let mut changes: BTreeMap<(&str, i8), Result<MetadataRecord, Refusal>> = BTreeMap::new();
        let deletions = request.deletions.iter();
        let deletions =
            deletions.map(|it| ((&*it.name, it.mechanism), self.deletion(&it.name, it.mechanism)));
        let upsertions =
            request.upsertions.iter().map(|it| ((&*it.name, it.mechanism), upsertion(it)));
        let restored =
            request.kalda_restored.iter().map(|it| ((&*it.name, it.mechanism), restoration(it)));
        for (credential, decided) in deletions.chain(upsertions).chain(restored) {
            let is_first = !changes.contains_key(&credential);
            let twice = "A user credential cannot be altered twice in the same request";
            let twice = Err(Refusal::new(ErrorCode::DuplicateResource, twice));
            changes.insert(credential, if is_first { decided } else { twice });
        }
        // The response has one result for each user. Unlike in Kafka, a user can get credentials for
        // several mechanisms at once; either all of them change or none.
        let mut users: BTreeMap<&str, Result<Vec<MetadataRecord>, Refusal>> = BTreeMap::new();
        for ((user, _), decided) in changes {
            let known = users.entry(user).or_insert_with(|| Ok(Vec::new()));
            match (known.as_mut(), decided) {
                (Ok(records), Ok(record)) => records.push(record),
                (Ok(_), Err(refusal)) => *known = Err(refusal),
                (Err(_), _) => {}
            }
        }
        let mut records = Vec::new();
        let mut results = Vec::new();
        for (user, decided) in users {
            let (code, error_message) = match decided {
                Ok(changed) => {
                    records.extend(self.tokens_of_removed(user, &changed));
                    records.extend(changed);
                    (ErrorCode::None, None)
                }
                Err(refusal) => (refusal.code, Some(refusal.message)),
            };
            results.push(AlterUserScramCredentialsResult {
                user: user.to_owned(),
                error_code: code.code(),
                error_message,
            });
        }
        let response = AlterUserScramCredentialsResponse { results, ..Default::default() };
        Decision { records, response }
    }

    /// Creates the user of `scram.initial.user`. A note keeps a later controller from undoing a change of its password,
    /// or its deletion.
    #[must_use]
    pub fn create_initial_user(&self) -> Vec<MetadataRecord> {
        let given = self.static_config.get(INITIAL_USER);
        let Some(HashedUser { name, mechanism, credential }) =
            given.and_then(|text| text.parse().ok())
        else {
            return Vec::new();
        };
        let salt: String = credential.salt.iter().map(|byte| format!("{byte:02x}")).collect();
        let note = format!("{INITIAL_USER}.{salt}");
        if self.image.configs.value(&Notes::General.resource(), &note).is_some() {
            return Vec::new();
        }
        let user = MetadataRecord::UserScramCredential(credential.to_record(&name, mechanism));
        vec![user, setting(&Notes::General.resource(), note, name)]
    }

    /// Ends the delegation tokens of a user who has no password left after `changes`. They would still log in as the user.
    fn tokens_of_removed(&self, user: &str, changes: &[MetadataRecord]) -> Vec<MetadataRecord> {
        let is_removal = |record| matches!(record, &MetadataRecord::RemoveUserScramCredential(_));
        let mechanisms = [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter();
        let stored = mechanisms.filter_map(|one| self.image.scram_credential(user, one.code()));
        if !changes.iter().all(is_removal) || changes.len() < stored.count() {
            return Vec::new();
        }
        let owner = Principal::user(user).to_string();
        self.image.delegation_tokens().filter(|token| token.owner == owner).map(removal).collect()
    }

    fn deletion(&self, name: &str, mechanism: i8) -> Result<MetadataRecord, Refusal> {
        if self.image.scram_credential(name, mechanism).is_none() {
            let text = "Attempt to delete a user credential that does not exist";
            return Err(Refusal::new(ErrorCode::ResourceNotFound, text));
        }
        let record = RemoveUserScramCredentialRecord { name: name.to_owned(), mechanism };
        Ok(MetadataRecord::RemoveUserScramCredential(record))
    }
}

/// A credential from a backup passes the checks of a new one, and its keys must be as long.
fn restoration(saved: &RestoredScramCredential) -> Result<MetadataRecord, Refusal> {
    let mut record = upsertion(&ScramCredentialUpsertion {
        name: saved.name.clone(),
        mechanism: saved.mechanism,
        iterations: saved.iterations,
        salt: saved.salt.clone(),
        ..ScramCredentialUpsertion::default()
    })?;
    match &mut record {
        MetadataRecord::UserScramCredential(new)
            if [saved.stored_key.len(), saved.server_key.len()] == [new.stored_key.len(); 2] =>
        {
            (new.stored_key, new.server_key) = (saved.stored_key.clone(), saved.server_key.clone());
            Ok(record)
        }
        _ => Err(Refusal::new(ErrorCode::UnacceptableCredential, "The keys have the wrong length")),
    }
}

fn upsertion(asked: &ScramCredentialUpsertion) -> Result<MetadataRecord, Refusal> {
    let unacceptable = |text: String| Refusal::new(ErrorCode::UnacceptableCredential, text);
    if asked.name.is_empty() {
        return Err(unacceptable("Username must not be empty".to_owned()));
    }
    let Some(mechanism) = ScramMechanism::from_code(asked.mechanism) else {
        let text = "Unknown SCRAM mechanism";
        return Err(Refusal::new(ErrorCode::UnsupportedSaslMechanism, text));
    };
    check_iterations(asked.iterations).map_err(|error| unacceptable(error.to_string()))?;
    let credential = ScramCredential::from_salted_password(
        mechanism,
        &asked.salted_password,
        asked.salt.clone(),
        asked.iterations,
    );
    Ok(MetadataRecord::UserScramCredential(credential.to_record(&asked.name, mechanism)))
}
