//! Runs the tools of the cargo feature `tools`.

use kalda_tools::call::Call;
use kalda_tools::failure::Outcome;
use kalda_tools::{
    acls, backup, balance, broker, broker_api_versions, client_metrics, cluster, cluster_file,
    configs, console_consumer, console_producer, console_share_consumer, consume, consumer_groups,
    delegation_tokens, delete_records, diskless, doctor, dump_log, get_offsets, groups,
    leader_election, log_dirs, metadata_quorum, mirror, perf, produce, reassign_partitions,
    replica_verification, restore, share_groups, streams_groups, top, topic, topics, transactions,
    users, verifiable,
};

use crate::tool::Tool;
use crate::{controller_file, node_file};

/// Runs a tool that [`Tool::run`] does not run itself.
pub(crate) fn run(tool: Tool, call: &Call) -> Outcome {
    match tool {
        Tool::Topics => topics::run(call),
        Tool::Topic => topic::run(call),
        Tool::Produce => produce::run(call),
        Tool::Consume => consume::run(call),
        Tool::ConsoleProducer => console_producer::run(call),
        Tool::ConsoleConsumer => console_consumer::run(call),
        Tool::ConsumerGroups => consumer_groups::run(call),
        Tool::ShareGroups => share_groups::run(call),
        Tool::ConsoleShareConsumer => console_share_consumer::run(call),
        Tool::StreamsGroups => streams_groups::run(call),
        Tool::StreamsApplicationReset => streams_groups::application::run(call),
        Tool::Groups => groups::run(call),
        Tool::Transactions => transactions::run(call),
        Tool::DumpLog => dump_log::run(call),
        Tool::Configs => configs::run(call),
        Tool::ClientMetrics => client_metrics::run(call),
        Tool::Acls => acls::run(call),
        Tool::DelegationTokens => delegation_tokens::run(call),
        Tool::GetOffsets => get_offsets::run(call),
        Tool::DeleteRecords => delete_records::run(call),
        Tool::LogDirs => log_dirs::run(call),
        Tool::Cluster => cluster::run(call),
        Tool::Doctor => doctor::run(call, node_file::log_dirs),
        Tool::Top => top::run(call),
        Tool::Apply => cluster_file::apply::run(call),
        Tool::ExportConfig => cluster_file::export::run(call),
        Tool::Users => users::run(call),
        Tool::MetadataQuorum => metadata_quorum::run(call, controller_file::read),
        Tool::LeaderElection => leader_election::run(call),
        Tool::ReassignPartitions => reassign_partitions::run(call),
        Tool::ReplicaVerification => replica_verification::run(call),
        Tool::Broker => broker::run(call),
        Tool::Balance => balance::run(call),
        Tool::Backup => backup::run(call),
        Tool::Restore => restore::run(call),
        Tool::Mirror => mirror::run(call),
        Tool::Diskless => diskless::run(call),
        Tool::BrokerApiVersions => broker_api_versions::run(call),
        Tool::ProducerPerfTest => perf::producer::run(call),
        Tool::ConsumerPerfTest => perf::consumer::run(call),
        Tool::ShareConsumerPerfTest => perf::shares::run(call),
        Tool::E2eLatency => perf::latency::run(call),
        Tool::VerifiableProducer => verifiable::producer::run(call),
        Tool::VerifiableConsumer => verifiable::consumer::run(call),
        Tool::VerifiableShareConsumer => verifiable::shares::run(call),
        Tool::Start
        | Tool::Stop
        | Tool::Features
        | Tool::Storage
        | Tool::Secure
        | Tool::Container
        | Tool::Links
        | Tool::Completions
        | Tool::Man
        | Tool::RunClass
        | Tool::ZooKeeper => tool.run(call),
    }
}
