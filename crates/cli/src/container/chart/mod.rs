//! `chart`: what the Helm chart runs in place of an operator.
//!
//! `prepare` runs before Helm changes anything, also in a rollback. It refuses what cannot be done, empties the nodes that
//! leave, and keeps Kubernetes from replacing pods. `roll` runs afterwards, and replaces them one at a time. Both
//! work from the present state, so the next upgrade completes an interrupted one.

mod api;
mod members;
mod name;
mod pods;
mod release;

use std::time::Duration;

use kalda_tools::connect::block_on;
use kalda_tools::failure::{Failure, Outcome};
use kalda_tools::output::print_line;
use tokio::time::{Instant, sleep};

use api::{Api, Strategy};
use members::Members;
use pods::{Pod, Step};
use release::Release;

const USAGE: &str = "usage: kalda container chart prepare NAME SELECTOR {SECONDS,unchecked}\n       kalda container chart roll NAME SELECTOR {evict,delete}\n       kalda container chart await-name HOST ADDRESSES SECONDS";
/// Between two looks.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) fn run(args: &[String]) -> Outcome {
    let seconds =
        |text: &str| text.parse().map(Duration::from_secs).map_err(|_| Failure::usage(USAGE));
    match Vec::from_iter(args.iter().map(String::as_str))[..] {
        ["prepare", name, selector, "unchecked"] => prepare(&Api::new(name, selector)?, None),
        ["prepare", name, selector, time] => {
            prepare(&Api::new(name, selector)?, Some(seconds(time)?))
        }
        ["roll", name, selector, "evict"] => {
            block_on(roll(&Api::new(name, selector)?, Stop::Evict))
        }
        ["roll", name, selector, "delete"] => {
            block_on(roll(&Api::new(name, selector)?, Stop::Delete))
        }
        ["await-name", host, addresses, time] => {
            block_on(name::wait(host, addresses, seconds(time)?))
        }
        _ => Err(Failure::usage(USAGE)),
    }
}

/// How a ready pod is stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stop {
    /// The disruption budget keeps the drain of a machine from stopping a second node.
    Evict,
    /// For a budget that allows no eviction at all.
    Delete,
}

/// Without `patience`, the upgrade is a repair: only what would lose data is refused.
fn prepare(api: &Api, patience: Option<Duration>) -> Outcome {
    // Argo CD also runs this before the first installation.
    let Some(running) = block_on(api.release("settings"))? else { return Ok(()) };
    let planned = block_on(api.required_release("plan"))?;
    running.check_nodes(&planned).map_err(Failure::Message)?;
    block_on(async {
        if let Some(patience) = patience {
            running.check_listeners(&planned, &api.pods().await?).map_err(Failure::Message)?;
            take_back(api, &running, &planned).await?;
            await_health(api, &planned, patience).await?;
        }
        running.check_remaining(&planned, &api.pods().await?).map_err(Failure::Message)?;
        api.stop_earlier_roll().await
    })?;
    let members = Members::of(&running, &planned);
    members.resize(api, &running, &planned)?;
    block_on(async {
        members.remove_accounts(&running, &planned).await?;
        api.set_strategy(patience.map_or(Strategy::RollingUpdate, |_| Strategy::OnDelete)).await
    })
}

/// Readmits the nodes that an interrupted upgrade has begun to remove, if this one keeps them.
async fn take_back(api: &Api, running: &Release, planned: &Release) -> Outcome {
    let (leaving, members) = (api.leaving().await?, Members::of(running, planned));
    let returning = &leaving & &(&running.all_ids() & &planned.all_ids());
    if returning.is_empty() {
        return Ok(());
    }
    members.admit(&returning).await?;
    let unregistered =
        &(&returning & &running.ids("broker")) - &members.registered_brokers().await?;
    // A broker registers only when it starts. It may be a voter too, so one restarts at a time.
    for pod in api.pods().await? {
        if running.nodes.get(&pod.name).is_some_and(|it| unregistered.contains(&it.id)) {
            print_line(&replace(api, &pod, Stop::Delete).await?)?;
            let is_back = |it: &Pod| it.name == pod.name && it.uid != pod.uid && it.is_ready;
            while !api.pods().await?.iter().any(is_back) {
                sleep(PAUSE).await;
            }
        }
    }
    api.record_leaving(&(&leaving - &returning)).await
}

/// One node may be down, because it is replaced first. If all are, nothing can get worse.
async fn await_health(api: &Api, planned: &Release, patience: Duration) -> Outcome {
    let deadline = Instant::now() + patience;
    loop {
        let mut pods = api.pods().await?;
        pods.retain(|it| planned.nodes.contains_key(&it.name));
        let down: Vec<_> = pods.iter().filter(|it| !it.is_ready).map(|it| &*it.name).collect();
        if down.len() <= 1 || down.len() == pods.len() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Failure::Message(format!(
                "{} are not ready. Repair them first. If the upgrade is the repair, set upgradeCheck.enabled=false",
                down.join(", ")
            )));
        }
        sleep(PAUSE).await;
    }
}

async fn roll(api: &Api, stop: Stop) -> Outcome {
    let planned = api.required_release("settings").await?;
    let names: Vec<&str> = planned.nodes.keys().map(String::as_str).collect();
    let members = Members::of(&planned, &planned);
    // A broker that is still registered has not handed over its replicas.
    if api.pods().await?.iter().any(|it| !names.contains(&&*it.name))
        && members.registered_brokers().await.is_ok_and(|it| it.is_subset(&planned.all_ids()))
    {
        api.delete_unplanned_brokers(&planned).await?;
    }
    // Only now: a node that fails later may be a victim of the upgrade, which must not spread.
    let is_broken = |it: &&Pod| it.is_outdated && !it.is_ready && names.contains(&&*it.name);
    for pod in api.pods().await?.iter().filter(is_broken) {
        print_line(&replace(api, pod, Stop::Delete).await?)?;
    }
    let mut last = String::new();
    loop {
        let pods = api.pods().await?;
        let line = match pods::next_step(&names, &pods) {
            Step::Done => break,
            Step::Wait(name) => format!("Waiting for {name}."),
            Step::Replace(pod) => replace(api, pod, stop).await?,
            Step::GiveUp(pod) => {
                return Err(Failure::Message(format!(
                    "{} does not start, so no other node is replaced. Upgrade with other values, or run `helm rollback` if the number of nodes has not changed.\n{}",
                    pod.name,
                    pod.crash.as_deref().unwrap_or_default()
                )));
            }
        };
        if line != last {
            print_line(&line)?;
            last = line;
        }
        sleep(PAUSE).await;
    }
    // `kubectl rollout` needs it.
    api.set_strategy(Strategy::RollingUpdate).await?;
    members.set_accounts(&planned).await?;
    Ok(print_line("All nodes are up to date and ready.")?)
}

async fn replace(api: &Api, pod: &Pod, stop: Stop) -> Outcome<String> {
    Ok(match api.stop(pod, stop).await? {
        true => format!("Replacing {}.", pod.name),
        false => format!("Waiting until the disruption budget lets {} stop.", pod.name),
    })
}
