//! Backups that commit 31fc2ae7 wrote. The files in `tests/released` must not change.
//!
//! Both places have two backups of the cluster [`CLUSTER_ID`], with the topics `orders`, `table` and `payments`, the
//! group `readers` and a default of the brokers. `make.sh` has the commands.

use std::path::Path;

use kalda_bucket::Bucket as _;
use kalda_moves::{Keep, take_over, verify};

use super::*;

const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";

async fn places() -> Vec<(MemoryBucket, Repository)> {
    let (home, mut places) =
        (Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released"), Vec::new());
    for (name, key) in [("plain", None), ("encrypted", Key::new(&[b'k'; 32]).ok())] {
        let (bucket, directory) = (MemoryBucket::new(), home.join("31fc2ae7").join(name));
        for file in parts::files(&directory, "") {
            let key = file.strip_prefix(&directory).unwrap().to_str().unwrap();
            bucket.put(key, std::fs::read(&file).unwrap().into()).await.unwrap();
        }
        places.push((bucket.clone(), Repository::new(Arc::new(bucket), key)));
    }
    places
}

/// An empty cluster with the id of the saved one.
async fn namesake() -> Cluster {
    let mut cluster = Cluster::start(&[]).await;
    let own = cluster.admin.describe_cluster().await.unwrap().cluster_id.unwrap();
    let file = cluster.broker.directory().join("data/meta.properties");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(&own, CLUSTER_ID))
        .unwrap();
    owners::lose_disk(&mut cluster).await;
    cluster
}

#[tokio::test]
async fn they_are_restored_whole_and_no_empty_cluster_adopts_them() {
    for (bucket, repository) in places().await {
        let cluster = namesake().await;
        let verified = verify(&repository, None).await.unwrap();
        assert_eq!((verified.backups, verified.problems, verified.gaps), (2, vec![], vec![]));
        owners::expect_refusal(&cluster, &repository, &bucket, "no topic of backup 2").await;
        bucket.delete("kalda-backup.json").await.unwrap();
        owners::expect_refusal(&cluster, &repository, &bucket, "no topic of backup 2").await;

        let options = RestoreOptions::default();
        let restored =
            kalda_moves::restore(&cluster.admin, &repository, &options, &drop).await.unwrap();
        assert_eq!(
            (&restored.topics.join(" ")[..], reaches(&restored)),
            ("orders payments table", vec![])
        );
        assert_eq!(cluster.values("orders").await, "none gzip snappy lz4 zstd later");
        assert_eq!(cluster.values("table").await, "one two ");
        assert_eq!(cluster.values("payments").await, "paid-1 paid-2");
        assert_eq!(cluster.committed("readers", "orders").await, Some(3));
        assert_eq!(restored.settings["topic table"]["cleanup.policy"], "compact");
        assert_eq!(restored.settings["all brokers"]["max.connections"], "999");

        take_over(&cluster.admin, &repository).await.unwrap();
        assert_eq!(
            kalda_moves::save(&cluster.admin, &repository, SMALL, &drop).await.unwrap().number,
            3
        );
        assert_eq!(repository.prune(Some(Keep::Count(1))).await.unwrap().removed, 2);
    }
}
