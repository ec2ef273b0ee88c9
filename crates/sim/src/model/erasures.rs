//! Erasures. When one is complete, a search of all bytes of the cluster finds nothing, within the limits that
//! `docs/find-and-erase.md` names.

use std::collections::BTreeSet;

use kalda_client::Admin;
use kalda_moves::erase::{self, ErasureReport, Order, SetAside, Wanted};
use kalda_operations::deleted;

use super::player::{Ended, Player};
use super::promises::{COPY, Due, Id, Record, mark};
use super::script::{Step, Verb};
use super::writers::key_of;
use super::{Checked, broken};
use crate::machine::DATA;

impl Player {
    pub(super) async fn erase(&self, step: &Step) -> Checked<Ended> {
        let (name, key, by_key) = (&*step.name, key_of(step.number), step.verb == Verb::EraseKey);
        let (only, wanted) = match self.choose_record(step) {
            _ if by_key => (None, Wanted::Key(key.as_bytes(), None)),
            Some((id, (partition, offset))) => (Some(id), Wanted::Record { partition, offset }),
            None => return Ok(Ended::Skipped),
        };
        let prepare = async || {
            let admin = self.admin();
            erase::prepare(&admin, name, wanted, &*admin.environment().rng).await
        };
        let order = Order {
            set_aside: SetAside::Remove,
            ..self.insist("an order that cannot be made", prepare).await?
        };
        let erase = async |admin: &Admin| {
            let mut report = ErasureReport::new(name, erase::place(admin, name, &order).await?);
            while !report.is_complete() {
                report.ask_all(admin).await?;
                report
                    .open()
                    .for_each(|(broker, place)| self.on_waiting(*broker, &place.waits_for));
            }
            erase::close(admin, name, order.id).await?;
            // The command names the deleted topics of this name, and the operator purges them.
            for topic in deleted::named(admin, &[name]).await?.iter().filter(|_| by_key) {
                topic.purge(admin).await?;
            }
            Ok(())
        };
        if !by_key {
            let id_step = self.promises.borrow_mut().topic(name).id_step;
            self.history.borrow_mut().erased_by_offset.insert((name.to_owned(), id_step));
        }
        let ended = self.command(step, erase).await?;
        if ended != Ended::Done(()) {
            return Ok(ended);
        }
        // A snapshot of a disk keeps the records.
        self.snapshots.take();
        let is_chosen = |id, record: &Record| only.map_or(record.key == key, |only| only == id);
        let history = self.history.borrow();
        let mut promises = self.promises.borrow_mut();
        let topic = promises.topic(name);
        // An offset means nothing under an earlier id of the topic.
        let is_everywhere = by_key || !topic.has_moved;
        topic.erase(
            if history.is_scheduled && is_everywhere { Due::ErasedInBackups } else { Due::Erased },
            is_chosen,
        );
        if history.is_scheduled {
            let due = if is_everywhere { Due::ErasedInBackups } else { Due::Optional };
            self.change_saved(name, |saved| saved.erase(due, is_chosen));
        }
        // A restore leaves the records out, unless the cluster has lost its metadata.
        let originals: &[&str] = if name == COPY { &["a", "b", COPY] } else { &[name] };
        for original in originals {
            self.change_all_saved(original, |saved| saved.erase(Due::Optional, is_chosen));
        }
        if history.is_scheduled && is_everywhere {
            self.search_backups(name, &history.copied)?;
        }
        let erased = topic
            .records
            .iter()
            .filter(|(id, it)| is_chosen(**id, it) && !history.copied.contains(id));
        self.search(&erased.filter(|_| is_everywhere).map(|(id, _)| *id).collect()).map(Ended::Done)
    }

    /// The operator removes the directories that the command names.
    fn on_waiting(&self, broker: i32, text: &str) {
        self.log(format_args!("the erasure waits for broker {broker}: {text}"));
        let machine = self.cluster().machines.iter().find(|it| it.place.number == broker);
        if let Some((machine, (path, _))) = machine.zip(text.split_once(" was set aside")) {
            machine.machine_disk.remove(path);
        }
    }

    fn search(&self, erased: &BTreeSet<Id>) -> Checked {
        let (cluster, history) = (self.cluster(), self.history.borrow());
        for machine in &cluster.machines {
            for (name, content) in machine.machine_disk.files_below(DATA) {
                search(erased, &format!("{name} of {}", machine.name), &content)?;
            }
        }
        let objects = self.world.store.at(&cluster.store_url).objects();
        let is_shared = |key: &str| key.ends_with(".batches") && history.diskless.len() > 1;
        let mut own = objects.iter().filter(|(key, _)| !history.has_claimed && !is_shared(key));
        own.try_for_each(|(key, content)| search(erased, key, content))
    }

    /// The backups may have records that the topic has lost, also those of an earlier topic of the name.
    fn search_backups(&self, name: &str, copied: &BTreeSet<Id>) -> Checked {
        let backups = self.backups.borrow();
        let own = backups.iter().filter(|it| it.place == self.here.get());
        let topics = own.filter_map(|it| it.promises.as_ref()?.topics.get(name));
        let erased =
            topics.flat_map(|it| &it.records).filter(|(_, it)| it.due == Due::ErasedInBackups);
        let erased = erased.map(|(id, _)| *id).filter(|id| !copied.contains(id)).collect();
        let objects = self.world.store.at(&self.cluster().backup_url).objects();
        objects.iter().try_for_each(|(key, content)| search(&erased, key, content))
    }
}

fn search(erased: &BTreeSet<Id>, place: &str, content: &[u8]) -> Checked {
    let marks = Vec::from_iter(erased.iter().map(|id| mark(*id)));
    let mut starts = memchr::memchr_iter(b'<', content);
    let found =
        starts.find_map(|at| marks.iter().find(|it| content[at..].starts_with(it.as_bytes())));
    found.map_or(Ok(()), |it| broken("erased bytes", format!("{place} has {it}")))
}
