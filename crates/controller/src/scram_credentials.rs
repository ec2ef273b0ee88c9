//! AlterUserScramCredentials (KIP-554, `ScramControlManager`): sets and removes the credentials of
//! users.

use std::collections::BTreeMap;

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, RestoredScramCredential, ScramCredentialUpsertion,
};
use kalda_protocol::stored::metadata::{MetadataRecord, RemoveUserScramCredentialRecord};
use kalda_security::sasl::ScramMechanism;
use kalda_security::sasl::scram::{ScramCredential, check_iterations};

use crate::{Controller, Decision, Refusal};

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
