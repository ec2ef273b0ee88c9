//! Stops a broker: signals, the last responses, syncing all logs, and the marker of a clean
//! shutdown.

use std::sync::Arc;

use kalda_partitions::{DataDirectory, HostedPartition};
use kalda_storage::{Blame, StorageError, perform_all};
use tokio::signal::unix::{SignalKind, signal};

use super::service_manager;
use crate::cluster::quorum::SharedMetadataLog;
use crate::node::checkpoints;
use crate::replicas::space::release_reserve;
use crate::requests::broker::Broker;

/// Stops the broker on SIGTERM and SIGINT.
pub(super) async fn on_signal(broker: Arc<Broker>) {
    let (terminate, interrupt) = match (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) {
        (Ok(terminate), Ok(interrupt)) => (terminate, interrupt),
        (Err(error), _) | (_, Err(error)) => {
            return tracing::warn!(%error, "cannot handle signals; the broker will stop without a clean shutdown");
        }
    };
    let (mut terminate, mut interrupt) = (terminate, interrupt);
    let signal = tokio::select! {
        biased;
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
        () = broker.node.stopping() => return,
    };
    tracing::info!("received {signal}, stopping");
    service_manager::tell(service_manager::State::Stopping);
    // A second signal skips the controlled shutdown.
    tokio::select! {
        biased;
        () = hand_over(&broker) => {}
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    broker.node.stop.ask(None);
}

/// Moves the leaderships to other nodes first, so that clients are hardly interrupted.
pub(super) async fn hand_over(broker: &Arc<Broker>) {
    if broker.node.config.roles.broker {
        broker.cluster.lifecycle.end(&broker.cluster).await;
        tokio::select! {
            biased;
            () = broker.replicas.handovers.until_none_is_open() => {}
            () = broker.node.stopping() => {}
        }
    }
    broker.cluster.quorum.resign().await;
}

/// Returns whether all logs are closed. Those with damaged or missing files are left out, and the next
/// start recovers them.
fn close_some(
    directory: &DataDirectory,
    partitions: &[Arc<HostedPartition>],
) -> Result<bool, StorageError> {
    let mut works = Vec::new();
    let mut open = Vec::new();
    let mut are_closed = true;
    let mut leave_out = |partition: &HostedPartition, error: StorageError| {
        if error.blame() != Blame::Files {
            return Err(error);
        }
        tracing::warn!("{}-{} is not closed cleanly: {error}", partition.topic, partition.index);
        are_closed = false;
        Ok(())
    };
    for partition in partitions {
        // Deleted partitions and those of failed directories are not closed.
        match partition.with_log(|log, _| log.begin_close()) {
            Ok(Ok(Some(work))) => {
                works.push(work);
                open.push(partition);
            }
            Ok(Ok(None)) | Err(_) => {}
            Ok(Err(error)) => leave_out(partition, error)?,
        }
    }
    let disk = &**directory.storage.disk();
    let done = match perform_all(&works, disk) {
        Err(error) if error.blame() == Blame::Files => {
            works.iter().map(|work| work.perform(disk)).collect()
        }
        done => done?.into_iter().map(Ok).collect::<Vec<_>>(),
    };
    for (partition, done) in open.into_iter().zip(done) {
        match done {
            Ok(done) => {
                let _deleted_meanwhile = partition.with_log(|log, _| log.end_close(done));
            }
            Err(error) => leave_out(partition, error)?,
        }
    }
    Ok(are_closed)
}

/// Closes all logs and marks the directories as cleanly closed, except those that failed.
pub(super) fn close(
    broker: &Arc<Broker>,
    metadata: &SharedMetadataLog,
) -> Result<(), StorageError> {
    let mut first_error = None;
    broker.node.finish_disk_work();
    // The cleaner stops first, because a move may be waiting for it.
    broker.replicas.cleaner.finish();
    broker.replicas.keys.finish();
    broker.replicas.housekeeper.finish();
    broker.replicas.moves.finish();
    broker.cluster.history.close(&broker.node);
    // From here on, closing a log flushes it. The flusher must not do that at the same time.
    for directory in &broker.node.directories {
        directory.flusher.finish();
    }
    for directory in broker.node.directories.iter().filter(|one| !one.storage.is_offline()) {
        release_reserve(&broker.node, directory);
        // One call syncs the files of several logs.
        let together = broker.replicas.open_files.shares.logs_closed_together();
        let hosted = directory.hosted();
        let mut parts = hosted.chunks(together);
        let closed = parts.try_fold(true, |are_closed, partitions| {
            Ok(close_some(directory, partitions)? && are_closed)
        });
        let marked = closed.and_then(|are_closed| {
            if directory.path() == broker.node.config.metadata_log_dir {
                metadata.log.lock().log_mut().close_clean()?;
            }
            checkpoints::write_checkpoints(directory)?;
            if are_closed { directory.mark_clean_shutdown(broker.node.epoch()) } else { Ok(()) }
        });
        if let Err(error) = marked {
            if error.shortage().is_some() {
                tracing::warn!(
                    "log directory {} was not closed cleanly: {error}. The next start checks the newest records",
                    directory.shown_path()
                );
                continue;
            }
            tracing::error!(
                "log directory {} was not closed cleanly: {error}",
                directory.shown_path()
            );
            first_error.get_or_insert(error);
        }
    }
    if !broker.node.config.log_dirs.contains(&broker.node.config.metadata_log_dir)
        && let Err(error) = metadata.log.lock().log_mut().close_clean()
    {
        tracing::error!("the metadata log was not closed cleanly: {error}");
        first_error.get_or_insert(error);
    }
    match first_error {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kalda_client::{Client, CommittedOffset, Record, TopicPartition};

    use crate::{BrokerConfig, Server};

    /// Users of `kalda-testing` start hundreds of nodes in one process.
    #[tokio::test]
    async fn a_stopped_node_is_freed() {
        let home = tempfile::tempdir().unwrap();
        let own =
            [("listeners", "PLAINTEXT://127.0.0.1:0"), ("log.dirs", home.path().to_str().unwrap())];
        let settings = own
            .iter()
            .chain(&BrokerConfig::TEMPORARY)
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let server =
            Server::start(BrokerConfig::load(None, [], &Vec::from_iter(settings)).unwrap().0)
                .unwrap();
        let client = Client::builder(&server.addresses()[0].to_string()).build().unwrap();
        let producer = client.producer().unwrap();
        producer.send(Record::to("t").value("v")).await.unwrap().await.unwrap();
        let offsets = [(TopicPartition::new("t", 0), CommittedOffset::at(1))].into();
        client.admin().alter_group_offsets("g", &offsets).await.unwrap();
        let broker = server.broker();
        let (node, directory) =
            (Arc::downgrade(&broker.node), Arc::downgrade(&broker.node.directories[0]));
        server.stop();
        server.wait().unwrap();
        assert_eq!((node.strong_count(), directory.strong_count()), (0, 0));
    }
}
