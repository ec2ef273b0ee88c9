//! The ids under which a log knows the producers of aliases.

use kalda_model::{AliasTag, ProducerEpoch, ProducerId, TopicId};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchOptions, Producer};

use crate::replica::{ONE, Replica, led_by};

#[test]
fn a_transaction_goes_on_when_an_upgrade_gives_its_producer_the_id_of_the_alias() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    let own = ProducerId(9);
    let of_alias = own.through(AliasTag::of(TopicId::from_bytes([1; 16]))).unwrap();
    let send = |id, base_sequence| {
        leader.try_transaction(Producer { id, epoch: ProducerEpoch(3), base_sequence }, true)
    };
    assert_eq!(send(own, 0), Ok(()));
    assert_eq!(send(of_alias, 2), Err(ErrorCode::OutOfOrderSequenceNumber));
    // Like every producer that the log does not know, it must show that this is its oldest batch.
    assert_eq!(send(of_alias, 1), Err(ErrorCode::NotEnoughReplicas));
    let producer = Producer { id: of_alias, epoch: ProducerEpoch(3), base_sequence: 1 };
    leader
        .refuse(BatchOptions { producer, ..BatchOptions::default() }, ErrorCode::NotEnoughReplicas);
    assert_eq!([send(of_alias, 1), send(of_alias, 2)], [Ok(()); 2]);
}
