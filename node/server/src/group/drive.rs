//! Runs the state machine of a member on the first core, and applies its effects.

use std::cell::RefCell;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use cluster::{Cluster, Contribution, Effect, Position};
use runtime::executor;

use crate::cluster_node;
use crate::core::Core;
use crate::group::member::{Member, cluster_config};
use crate::group::{Role, file, lock, switch};
use crate::ingress::follow::with_cores;
use crate::process::{fatal, settings};
use crate::replication::{Leader, Scope};

/// The time between two runs without an event, ms: while the core is awake, and at most.
const INTERVAL_MS: (u64, u64) = (20, 100);

/// The member, on the first core.
pub(super) fn member(core: &mut Core) -> &mut Member {
    core.group.member.as_mut().expect("the first core of a member runs this")
}

/// Makes this core run `cluster` for the process.
pub fn begin(core: &mut Core, mut cluster: Cluster) {
    cluster.set_boot(recovery::boot_id());
    core.group.member = Some(Box::new(Member::new(cluster, core.env.bus_now())));
    apply_config(core);
    // Each wake-up is followed by an iteration of the event loop.
    core.spawn(async |core| {
        loop {
            let is_calm = *core.borrow().group.role() != Role::Unknown;
            executor::sleep(Duration::from_millis(if is_calm { INTERVAL_MS.1 } else { INTERVAL_MS.0 })).await;
        }
    });
}

/// Called once, on any core, when all have loaded their files.
pub async fn files_loaded(core: &RefCell<Core>) {
    with_cores(core, |core| {
        let has_data = core.on_cores(&core.all_cores(), |core| has_data(core)).contains(&true);
        core.on_core(0, |core| announce_data(core, has_data));
        Some(())
    })
    .await
}

fn has_data(core: &Core) -> bool {
    !core.data.keys().are_empty()
        || core.scripting.library_codes().next().is_some()
        || !core.data.indexes().is_unused()
}

fn announce_data(core: &mut Core, has_data: bool) {
    let Core { env, shared, group, .. } = core;
    let (Some(member), config, now) = (&mut group.member, env.config(), env.bus_now()) else { return };
    let is_witness = config.ringmaster.cluster_witness;
    if is_witness && has_data {
        fatal(
            "A witness stores no data, but this process has some. Give it an empty dir, or remove cluster-witness.",
        );
    }
    (member.had_data, member.has_news) = (Some(has_data), true);
    member.cluster.set_contribution(match () {
        () if is_witness => Contribution::Vote,
        () if has_data => Contribution::Data,
        () if config.master_address().is_some() => Contribution::Source,
        () => Contribution::Nothing,
    });
    let facts = shared.replication.with(|shared| member.facts(shared, config));
    member.cluster.set_replication(facts);
    match is_witness || shared.group.lacks_log() {
        // The announced offset does not go on from that of a snapshot.
        true if has_data && facts.position != Position::default() => member.cluster.unranked_data_loaded(now),
        // A replica that has synchronized with an idle master has the same offset as any snapshot.
        true => member.cluster.snapshot_loaded(0, now),
        false => member.cluster.log_loaded(settings::syncs_every_write(config), now),
    }
}

/// Tells the state machine, if this core has one, how far replication has come.
pub fn update_facts(core: &mut Core) -> Option<cluster::Replication> {
    let member = core.group.member.as_mut()?;
    let mut facts = core.shared.replication.with(|shared| member.facts(shared, core.env.config()));
    facts.owes_fsync =
        member.cluster.is_failing_over() && core.aof.owes_fsync(&core.env, Some(&core.shared.aof_progress));
    member.cluster.set_replication(facts);
    Some(facts)
}

#[inline]
pub(super) fn run_if_due(core: &mut Core) {
    let (now, version) = (core.env.bus_now(), core.env.config_version());
    let member = member(core);
    let has_news = member.has_news || member.versions.is_none_or(|(known, _)| known != version);
    if has_news || now >= member.next_run || member.cluster.is_failing_over() {
        run(core, now);
    }
}

fn run(core: &mut Core, now: u64) {
    apply_config(core);
    advance(core, now);
    let mut has_news = apply_effects(core);
    review_replicas(core, now);
    has_news |= apply_effects(core) | std::mem::take(&mut member(core).has_news);
    switch::begin_if_due(core);
    let Core { env, shared, group, .. } = core;
    let Some(member) = &mut group.member else { return };
    member.next_run = member.cluster.next_deadline().min(now + INTERVAL_MS.0);
    let status = member.status(env.config());
    if status.role == Role::Master {
        shared.group.stall_deadline.store(member.cluster.stall_deadline().unwrap_or(0), SeqCst);
    }
    if has_news || status != group.status {
        *lock(&shared.group.report) = member.cluster.group_report(status.role != Role::Unknown);
    }
    if status != group.status {
        let mut published = lock(&shared.group.status);
        *published = status;
        shared.group.version.fetch_add(1, SeqCst);
        drop(published);
        env.process().wake_cores();
    }
}

fn apply_config(core: &mut Core) {
    let Core { env, node, group, .. } = core;
    let Some(Member { cluster, versions, .. }) = group.member.as_deref_mut() else { return };
    let (newest, has_source) =
        ((env.config_version(), env.process().users().version()), cluster.roster().source.is_some());
    if versions.replace(newest) != Some(newest) {
        cluster.set_policy(node.policy(env), env.bus_now());
        // `dir` may have changed.
        cluster.save_config(env.bus_now());
    }
    let config = cluster_config(env.config(), env.location(), has_source);
    if config != *cluster.config() {
        cluster.set_config(config, env.bus_now());
    }
}

/// Runs the timers, and takes the next step of a formation or a manual failover.
fn advance(core: &mut Core, now: u64) {
    let (Some(facts), Some(member)) = (update_facts(core), &mut core.group.member) else { return };
    let (cluster, config) = (&mut member.cluster, core.env.config());
    let (own, is_due) = (&config.ringmaster, cluster.next_deadline() <= now);
    if is_due {
        cluster.tick(now);
    }
    let processes = match (own.cluster_processes, own.cluster_seeds.len()) {
        (0, 0) => own.bootstrap.then_some(1),
        // A single seed is another process, or a name for several.
        (0, seeds) => Some(seeds.max(2)),
        (count, _) => Some(count.into()),
    };
    if let Some(processes) = processes {
        cluster.form_group(processes, config.master_address(), now);
    }
    if cluster.is_failing_over() && cluster.myself().is_replica() {
        cluster.stream_processed(facts, now);
        if facts.owes_fsync {
            // The fsync of a sibling does not wake this core.
            core.scheduler.keep_awake();
        }
    }
    // The failover would close the clients whose replies are not confirmed.
    if cluster.awaits_pause()
        && member.is_paused
        && core
            .shared
            .replication
            .with(|shared| shared.is_confirmed(0) && shared.replicas().may_have_successor(cluster))
    {
        cluster.clients_paused(facts, now);
    }
    if is_due {
        file::sync(core);
    }
}

fn review_replicas(core: &mut Core, now: u64) {
    let Core { env, shared, group, replication, .. } = core;
    let Some(member) = &mut group.member else { return };
    replication.report_synchronized(Scope::Process, &mut member.cluster, now);
    let has_verdicts = shared.replication.with(|shared| {
        if member.leads() && member.cluster.config().synchronous {
            let (is_saved, last_acked) = (member.is_saved(), member.last_acked);
            let leader =
                Leader { cluster: &mut member.cluster, joining: &mut member.joining, is_saved, last_acked };
            shared.review_members(leader, env.config(), now)
        } else {
            member.cluster.set_cut_off(false, now);
            shared.end_confirmation(member.duty.leads() && !member.leads())
        }
    });
    if has_verdicts {
        env.process().wake_cores();
    }
}

/// Returns whether there were any.
fn apply_effects(core: &mut Core) -> bool {
    let effects = Vec::from_iter(std::iter::from_fn(|| member(core).cluster.poll_effect()));
    let saves = effects
        .iter()
        .filter_map(|effect| if let Effect::SaveConfig { save } = effect { Some(*save) } else { None });
    if let Some(save) = saves.reduce(cluster::Save::and) {
        file::save(core, save);
    }
    let has_any = !effects.is_empty();
    for effect in effects {
        match effect {
            Effect::Log { level, text } => cluster_node::log(level, &text),
            Effect::Connect { link, ip, port } => cluster_node::connect_link(core, link, ip, port),
            Effect::Send { link, bytes } => file::send_when_saved(core, link, bytes),
            Effect::Close { link } => core.node.close_link(link),
            Effect::PauseClients { .. } => member(core).hands_over = true,
            Effect::ResumeClients => member(core).hands_over = false,
            Effect::Overrule(files) => {
                let Some(member) = &core.group.member else { continue };
                core.replication.overrule_in(Scope::Process, files, &member.cluster);
            }
            Effect::KeepCopy => core.replication.owe_copy(Scope::Process),
            // The role and the saves that replies wait for are read from the state. The rest concerns slots and siblings.
            _ => {}
        }
    }
    has_any
}
