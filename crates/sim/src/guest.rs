//! A user whose rights and quotas change during the faults. Every broker must refuse what no ACL has
//! ever allowed, also one that has just started or has old metadata.

use std::rc::Rc;
use std::time::Duration;

use kalda_client::admin::{Admin, QuotaPart};
use kalda_client::{Client, Record};
use kalda_security::{
    Acl, AclFilter, Host, Operation, PatternFilter, PatternKind, Permission, ResourceKind,
};
use tokio::time::{Instant, sleep};

use crate::chance::Chance;
use crate::lines::{LINES, producer_of};
use crate::machine;
use crate::workload::{Content, Phase, SETTLE_MAX, Topic, Workload};

/// The topic that the guest may write to from time to time.
pub(crate) const VISITS: Topic =
    Topic { name: "visits", partitions: 1, is_dense: true, content: Content::Values };

/// The name and the password of the guest.
pub(crate) const GUEST: &str = "guest";
const PRINCIPAL: &str = "User:guest";

impl Workload {
    /// Writes to a topic that is always forbidden, and to one that is sometimes allowed.
    pub(crate) async fn visit(self: Rc<Self>) {
        let chance = Chance::of(self.seed, 9_000_000);
        let client = self.guest();
        while self.phase.get() == Phase::Faults {
            assert!(!write(&client, LINES).await, "a broker accepted a record without an ACL");
            self.oracle.borrow_mut().counts.refused += 1;
            let is_accepted = write(&client, VISITS).await;
            self.oracle.borrow_mut().counts.visits += u64::from(is_accepted);
            sleep(Duration::from_millis(chance.between(50, 1500))).await;
        }
    }

    /// Changes the rights or the quota of the guest. The request may fail.
    pub(crate) async fn change_rights(&self, admin: &Admin, chance: &Chance) {
        let changed = match chance.index(3) {
            0 => admin.create_acls(&[allowed(VISITS, Operation::Write)]).await,
            1 => admin.delete_acls(&[rights_to_write()]).await.map(drop),
            _ => {
                let entity = [(QuotaPart::User, Some(GUEST.to_owned()))].into();
                let rate = chance.percent(50).then(|| chance.between(100, 10_000) as f64);
                admin.alter_client_quotas(&entity, &[("producer_byte_rate".to_owned(), rate)]).await
            }
        };
        self.trace.log(&format!("rights of the guest: {changed:?}"));
    }

    /// Checks that the whole cluster applies the last change of an ACL.
    pub(crate) async fn check_rights(&self, admin: &Admin) {
        let client = self.guest();
        admin.create_acls(&[allowed(VISITS, Operation::Write)]).await.expect("the ACL is created");
        self.wait_until(&client, true).await;
        admin.delete_acls(&[rights_to_write()]).await.expect("the ACL is deleted");
        self.wait_until(&client, false).await;
    }

    async fn wait_until(&self, client: &Client, is_allowed: bool) {
        let begun = Instant::now();
        while write(client, VISITS).await != is_allowed {
            assert!(begun.elapsed() < SETTLE_MAX, "the guest may write: not {is_allowed}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn guest(&self) -> Client {
        let builder = self.builder(GUEST, 50).set("sasl.jaas.config", &machine::login(GUEST));
        builder.set("enable.idempotence", "false").build().expect("the settings hold")
    }
}

/// Whether a broker acknowledged a record.
async fn write(client: &Client, topic: Topic) -> bool {
    let producer = producer_of(client);
    let record = Record { partition: Some(0), ..Record::to(topic.name) };
    let sent = match producer.send(record.value("a visit")).await {
        Ok(delivery) => delivery.await,
        Err(error) => Err(error),
    };
    producer.close().await.expect("each delivery was awaited");
    sent.is_ok()
}

/// Allows the guest an operation on a topic.
pub(crate) fn allowed(topic: Topic, operation: Operation) -> Acl {
    Acl {
        resource: ResourceKind::Topic,
        pattern: PatternKind::Literal,
        name: topic.name.into(),
        principal: PRINCIPAL.parse().expect("it is a principal"),
        host: Host::new("*"),
        operation,
        permission: Permission::Allow,
    }
}

fn rights_to_write() -> AclFilter {
    AclFilter {
        pattern: PatternFilter::Any,
        principal: Some(PRINCIPAL.to_owned()),
        operation: Some(Operation::Write),
        ..AclFilter::ANY
    }
}
