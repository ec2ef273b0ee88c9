//! Makes the brokers, voters and SCRAM accounts of the cluster those of the values. It connects as a node does, and
//! only if there is something to change, so that an upgrade can repair a cluster that is down.

use std::collections::BTreeSet;

use kalda_client::Admin;
use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, ResourceType, ScramChange, ScramMechanism,
};
use kalda_extensions::settings::DECOMMISSIONED;
use kalda_model::{BrokerId, TopicPartition};
use kalda_protocol::ErrorCode;
use kalda_tools::call::Call;
use kalda_tools::connect::{block_on, client_of, properties_file};
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::output::print_line;

use super::api::Api;
use super::release::{Account, Release};

/// The client settings with the account of the nodes.
const SETTINGS: &str = "/etc/kalda/admin.properties";
const DEPRIORITIZED: &str = "leader.deprioritized.list";
const SCRAM_ITERATIONS: i32 = 4096;

pub(super) type Ids = BTreeSet<BrokerId>;

pub(super) struct Members {
    servers: String,
}

impl Members {
    /// Uses the brokers of `running`, at the listener that the client settings of `planned` are for.
    pub(super) fn of(running: &Release, planned: &Release) -> Self {
        Self { servers: running.addresses(planned.inter_broker_listener()).join(",") }
    }

    /// Empties and removes the nodes that leave, and lets the new ones in.
    pub(super) fn resize(&self, api: &Api, running: &Release, planned: &Release) -> Outcome {
        let (old, new) = (running.all_ids(), planned.all_ids());
        let (leaving, coming) = (&old - &new, &new - &old);
        if leaving.is_empty() && coming.is_empty() {
            return Ok(());
        }
        let brokers = block_on(self.brokers_to_empty(&leaving))?;
        if running.ids("controller") != planned.ids("controller") {
            let quorum = block_on(async { Ok(self.admin()?.describe_quorum().await?) })?;
            if quorum.voters.iter().any(|it| it.directory.is_zero()) {
                kalda_tools::kafka::features::run(
                    &self.call("features", "upgrade --feature kraft.version=1"),
                )?;
            }
            block_on(api.record_dynamic_quorum())?;
        }
        block_on(async {
            api.record_leaving(&(&(&api.leaving().await? | &leaving) - &coming)).await
        })?;
        for id in brokers.iter().rev() {
            crate::tool::Tool::Own("broker")
                .run(&self.call("broker", &format!("decommission {id}")))?;
        }
        block_on(async {
            let admin = self.admin()?;
            let mut controllers = Vec::from_iter(&leaving & &running.ids("controller"));
            // Those that are down go first, or the rest might be no majority.
            while !controllers.is_empty() {
                let voters = admin.describe_quorum().await?.voters;
                controllers.sort_by_key(|id| {
                    voters.iter().find(|it| it.id == *id).map(|it| it.last_fetch_ms)
                });
                remove_controller(&admin, controllers.remove(0)).await?;
            }
            self.admit(&coming).await
        })
    }

    /// Lets these nodes join, lead and get replicas.
    pub(super) async fn admit(&self, ids: &Ids) -> Outcome {
        let admin = self.admin()?;
        for id in ids {
            for list in [DECOMMISSIONED, DEPRIORITIZED] {
                alter_list(&admin, list, AlterOp::Subtract, *id).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn registered_brokers(&self) -> Outcome<Ids> {
        Ok(self.admin()?.endpoints(true).await?.nodes.iter().map(|it| it.node.id).collect())
    }

    /// Removes the accounts that have left the values. Those of `kalda users` stay.
    pub(super) async fn remove_accounts(&self, running: &Release, planned: &Release) -> Outcome {
        let staying = planned.accounts();
        for account in running.accounts().keys().filter(|it| !staying.contains_key(it)) {
            let change = [ScramChange::Remove(mechanism(account))];
            let removed = self.admin()?.alter_scram_credentials(account.user, &change).await;
            except(ErrorCode::ResourceNotFound, removed)?;
        }
        Ok(())
    }

    pub(super) async fn set_accounts(&self, planned: &Release) -> Outcome {
        for (account, file) in planned.accounts() {
            let password = std::fs::read_to_string(&file)
                .map_err(|error| Failure::Message(format!("{file}: {error}")))?;
            let mechanism = mechanism(&account);
            let change = [ScramChange::Set { mechanism, iterations: SCRAM_ITERATIONS, password }];
            self.admin()?.alter_scram_credentials(account.user, &change).await?;
        }
        Ok(())
    }

    /// The registered ones of these nodes, if the other brokers can take all their replicas.
    async fn brokers_to_empty(&self, leaving: &Ids) -> Outcome<Ids> {
        let admin = self.admin()?;
        let brokers = admin.endpoints(true).await?.nodes;
        let going: Ids =
            brokers.iter().map(|it| it.node.id).filter(|id| leaving.contains(id)).collect();
        let staying =
            brokers.iter().filter(|it| !it.is_fenced && !going.contains(&it.node.id)).count();
        let mut topics = admin.describe_all_topics().await?;
        let moving = admin.reassignments().await?;
        topics.retain(|topic| {
            topic.partitions.iter().any(|it| {
                let moves = moving.get(&TopicPartition::new(topic.name.as_str(), it.index));
                it.replicas.iter().any(|id| going.contains(&BrokerId(*id)))
                    && it.replicas.len() > staying + moves.map_or(0, |it| it.removing.len())
            })
        });
        if topics.is_empty() {
            return Ok(going);
        }
        let names: Vec<_> = topics.iter().map(|it| it.name.as_str()).collect();
        Err(Failure::Message(format!(
            "These topics have more replicas than brokers would remain ({staying}): {}. Keep more brokers, or give the topics fewer replicas with `kalda partition move`",
            names.join(", ")
        )))
    }

    fn admin(&self) -> Outcome<Admin> {
        let mut properties = properties_file(SETTINGS)?;
        properties.set("bootstrap.servers", self.servers.as_str());
        Ok(client_of(properties, "kalda-chart")?.admin())
    }

    fn call(&self, tool: &str, arguments: &str) -> Call {
        let line =
            format!("{arguments} --bootstrap-server {} --command-config {SETTINGS}", self.servers);
        Call { name: format!("kalda {tool}"), args: line.split(' ').map(str::to_owned).collect() }
    }
}

async fn remove_controller(admin: &Admin, id: BrokerId) -> Outcome {
    // Otherwise it would join the voters again at once.
    alter_list(admin, DECOMMISSIONED, AlterOp::Append, id).await?;
    if let Some(voter) = admin.describe_quorum().await?.voters.iter().find(|it| it.id == id) {
        except(ErrorCode::VoterNotFound, admin.remove_voter(id, voter.directory).await)?;
    }
    if let Err(error) = admin.unregister_controller(id).await {
        print_line(&format!(
            "`kalda cluster unregister-controller --id {id}` has failed: {error}"
        ))?;
    }
    Ok(print_line(&format!("Controller {id} is no longer a voter."))?)
}

async fn alter_list(
    admin: &Admin,
    list: &str,
    op: AlterOp,
    id: BrokerId,
) -> kalda_client::Result<()> {
    let all = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    let change = ConfigChange { name: list.to_owned(), value: Some(id.to_string()), op };
    admin.alter_configs(&all, &[change]).await
}

/// This error means that nothing is left to do.
fn except(code: ErrorCode, result: kalda_client::Result<()>) -> Outcome {
    match result {
        Err(error) if error.code() != Some(code) => Err(error.into()),
        _ => Ok(()),
    }
}

fn mechanism(account: &Account<'_>) -> ScramMechanism {
    match account.mechanism {
        "SCRAM-SHA-256" => ScramMechanism::Sha256,
        _ => ScramMechanism::Sha512,
    }
}
