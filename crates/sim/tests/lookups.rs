//! Clusters with a slow name server.

use kalda_sim::failover_ms;

/// The times are simulated. A failover that waits for one lookup, or for a timeout, takes two seconds.
#[test]
fn slow_lookups_do_not_delay_a_failover() {
    crate::log_nodes();
    // Combined nodes, and separate controllers.
    for seed in [0, 5] {
        let (usual, slow) = (failover_ms(seed, 0), failover_ms(seed, 2_500));
        println!("seed {seed}: {usual} ms as usual, {slow} ms with slow lookups");
        assert!(slow < usual + 1_000);
    }
}
