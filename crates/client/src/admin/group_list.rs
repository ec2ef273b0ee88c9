//! Lists groups: all, those of one broker, or a single one.

use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::list_groups::ListGroupsRequest;

use super::{Admin, GroupListing};
use crate::{Error, Result};

impl Admin {
    /// The groups of all brokers, by id.
    ///
    /// # Errors
    /// A broker does not respond in time.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>> {
        let mut all = Vec::new();
        for node in self.nodes().await? {
            all.extend(self.list_groups_at(node.id).await?);
        }
        // A group whose coordinator moved in the meantime may be listed twice.
        all.sort();
        all.dedup_by(|a, b| a.group_id == b.group_id);
        Ok(all)
    }

    /// The groups that one broker coordinates.
    ///
    /// # Errors
    /// The broker does not respond in time, or cannot list all its groups.
    pub async fn list_groups_at(&self, broker: BrokerId) -> Result<Vec<GroupListing>> {
        let (groups, is_complete) = self.list_some_groups_at(broker).await?;
        if !is_complete {
            let why = format!(
                "broker {broker} has more groups than it has memory to list; `kalda doctor` says more"
            );
            Error::check(ErrorCode::PolicyViolation.code(), Some(why))?;
        }
        Ok(groups)
    }

    /// As [`Self::list_groups_at`], and whether these are all. A broker that is short of memory lists a part.
    ///
    /// # Errors
    /// The broker does not respond in time.
    pub async fn list_some_groups_at(&self, broker: BrokerId) -> Result<(Vec<GroupListing>, bool)> {
        self.send_list_groups(broker, "").await
    }

    /// The entry of one group, if it exists. With Kalda's brokers, the other groups cost nothing.
    ///
    /// # Errors
    /// A broker does not respond in time.
    pub async fn find_group(&self, group: &str) -> Result<Option<GroupListing>> {
        for node in self.nodes().await? {
            if let Some(found) = self.find_group_at(node.id, group).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// As [`Self::find_group`], if that broker coordinates the group.
    ///
    /// # Errors
    /// The broker does not respond in time.
    pub async fn find_group_at(
        &self,
        broker: BrokerId,
        group: &str,
    ) -> Result<Option<GroupListing>> {
        let (groups, _) = self.send_list_groups(broker, group).await?;
        Ok(groups.into_iter().find(|listed| listed.group_id == group))
    }

    async fn send_list_groups(
        &self,
        broker: BrokerId,
        only: &str,
    ) -> Result<(Vec<GroupListing>, bool)> {
        let request = ListGroupsRequest { kalda_group: only.to_owned(), ..Default::default() };
        self.with_retries("listGroups", async || {
            let response = self.connection(broker).await?.call(&request).await?;
            let is_complete = response.error_code != ErrorCode::PolicyViolation.code();
            if is_complete {
                Error::check(response.error_code, None)?;
            }
            let listed = response.groups.into_iter().map(|group| GroupListing {
                group_id: group.group_id,
                protocol_type: group.protocol_type,
                state: group.group_state,
                group_type: group.group_type,
            });
            Ok((listed.collect(), is_complete))
        })
        .await
    }
}
