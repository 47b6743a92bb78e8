//! Startup and shutdown of the process, on the main thread.
//!
//! Everything that can fail is tried before the first core starts, so that a failure gives one clear message and ends
//! the process (exit code 1). Then the cores are built one by one. Once all are, the main thread lets them run and accept
//! clients, and waits for SIGTERM, SIGINT or a message from a core.

use std::cell::RefCell;
use std::os::fd::{AsRawFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{fs, io};

use base::NodeId;
use cluster::{Cluster, Stored};
use config::{Config, Cores, Loaded, reason};
use recovery::{Plan, Source};
use runtime::cpus::{self, Seat};
use runtime::log::{notice, warning};
use runtime::ring::{Api, ClientRing};
use runtime::{allocator, executor, log, ring};

use crate::cluster_node::{bus, trunks};
use crate::core::event_loop::EventLoop;
use crate::core::message::Message;
use crate::core::{Core, Shared, cron};
use crate::definitions::{align_at_start, awaits_functions, indexes};
use crate::group;
use crate::ingress::follow;
use crate::ingress::import::import_files;
use crate::mesh::Mesh;
use crate::metrics::{probes, serve};
use crate::process::folders::folder;
use crate::process::listeners::Listeners;
use crate::process::{
    CoreLocation, Process, descriptors, fatal, host, host_warnings, listen, open_log, ports, random_u64,
    settings, supervisor, users,
};
use crate::storage::folders::{self, cluster_state, resize};
use crate::{mesh, replication, shutdown, storage};

/// With more cores than this, the log leaves out lines that they repeat.
const FEW_CORES: usize = 4;

/// Runs the process until it shuts down.
///
/// # Errors
/// A message that says what is wrong.
pub fn run(loaded: Loaded) -> Result<(), String> {
    let Loaded { mut config, file, users, has_user_lines: names_users, command_names, warnings } = loaded;
    command_names.install();
    let file = file.map(|file| fs::canonicalize(&file).unwrap_or(file));
    // Before the first line of the log, because a relative `logfile` is in `dir`.
    std::env::set_current_dir(&config.general.dir)
        .map_err(|e| format!("Can't chdir to '{}': {e}", config.general.dir))?;
    open_log(&config);
    let count = match config.ringmaster.cores {
        // A quota does not take cores away that have data.
        Cores::Auto => cpus::usable().max(resize::stored_cores(&config).min(cpus::allowed().len())),
        Cores::Count(count) => usize::from(count),
    };
    log_version(count);
    supervisor::open(config.general.supervised);
    // Tried here first, so that a failure is one clear message instead of one from each core's thread.
    let api = host::choose_api(&config, count)?;
    let placement = host::place_cores(&config, count);
    let of_host = host_warnings::warnings(&config, count, placement.seats());
    let of_memory = crate::eviction::backlog_warning(&config, count);
    warnings.iter().chain(&of_host).chain(&of_memory).for_each(|warning| warning!("{warning}"));

    group::adopt_layout(&mut config);
    ports::check_range(&config, count)?;
    let users = users::at_start(&config, users, names_users)?;
    tls::settings(&config).map_err(|e| format!("Failed to configure TLS. {e}"))?;
    disable_huge_pages(config.general.disable_thp);
    shutdown::block_signals();
    cluster_state::recover(&config)?;
    let gone = resize::fit_folders(&config, count)?;
    let locations = assign_cores(&config, count, placement.seats())?;
    let mut clusters = cluster_state::load_clusters(&config, &locations)?;
    resize::forget(&config, &mut clusters, &gone);
    let homes = Vec::from_iter(locations.iter().map(|location| folder(&config, location)));
    let plan = storage::recover_files(&config, &homes, &clusters, homes.len())?;
    cluster::suspend_undone_imports(&mut clusters, plan.may_lack_writes);
    // Only now, so that the files are not expected to hold slots that their cores did not have.
    let is_bootstrapped_late = cluster_state::bootstrap_late(&config, &mut clusters);
    let group = group::load(&config, &locations[0], &clusters)?;
    let nodes = clusters.iter().map(|cluster| cluster.nodes().count()).max().unwrap_or(0);
    // Which nodes need sockets on every core is not known yet. Clients give way when it is.
    let config = descriptors::raise_limit(config, count, 2 * nodes.saturating_sub(count));
    let explain = |failure| ports::explain(failure, &config, count);
    let listeners = Listeners::open(&config, count).map_err(explain)?;
    let shared = Arc::new(Shared::new(&config, count));
    shared.indexes.load(&config, &clusters);
    let mut setups = prepare_cores(&config, &shared, &locations, clusters, &plan).map_err(explain)?;
    setups[0].group = group;
    folders::unread::name_strays(&config, &homes, plan.imports);
    cluster_state::save_new_cores(
        &config,
        &locations,
        &setups.iter().map(|setup| &setup.cluster).collect::<Vec<_>>(),
        is_bootstrapped_late,
    )?;
    let process = Arc::new(Process::new(random_id(), file, api, listeners, config.clone(), users, locations));
    shared.locks.note(&process, &config);
    let has_pid_file = write_pid_file(&config.general.pidfile);
    notice!("Server initialized");
    let running = start_cores(&process, &config, setups, placement.seats())?;
    // The main thread allocated this memory, but the cores use and free it.
    allocator::move_to_shared(allocator::held_bytes());
    process.listeners().begin();
    process.wake_cores();
    shutdown::wait_for_shutdown(&process, &shared.shutdown);
    // Not earlier: a shutdown can be called off, and this message cannot.
    supervisor::notify("STOPPING=1\n");
    // While it is still listened at. Afterwards the file may be that of the next process.
    if !config.network.unixsocket.is_empty() {
        let _ = fs::remove_file(&config.network.unixsocket);
    }
    process.stop();
    let clean = running.into_iter().map(executor::Running::join).fold(true, |all, one| all & one);
    if has_pid_file {
        let _ = fs::remove_file(&config.general.pidfile);
    }
    process.log_bursts().sum_up(true);
    notice!("Ringmaster is now ready to exit, bye bye...");
    if clean { Ok(()) } else { Err("A core did not exit cleanly.".to_owned()) }
}

/// With huge pages, a value of a few KiB may have to wait until the kernel has found and cleared 2 MiB. The allocator
/// has disabled them before `main`, so `disable-thp no` must enable them again.
fn disable_huge_pages(disable: bool) {
    // SAFETY: takes numbers only.
    if unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, libc::c_ulong::from(disable), 0, 0, 0) } != 0 {
        warning!("Failed to apply disable-thp: {}", io::Error::last_os_error());
    }
}

fn log_version(count: usize) {
    notice!("Ringmaster is starting");
    let (number, commit) = (env!("CARGO_PKG_VERSION"), version::COMMIT);
    notice!("Ringmaster version={number}, commit={commit}, cores={count}, PID: {}", std::process::id());
}

/// Assigns each core its ports, its folder and its CPU.
fn assign_cores(config: &Config, count: usize, seats: &[Seat]) -> Result<Vec<CoreLocation>, String> {
    let folders = folders::prepare(config, config.main_port(), count)?;
    folders
        .into_iter()
        .enumerate()
        .map(|(i, folder)| {
            let event_fd =
                executor::event_fd().map_err(|e| format!("Failed to create an event descriptor: {e}"))?;
            let bus_port = ports::first_bus_port(config) + i as u16;
            Ok(CoreLocation::new(bus_port, folder, seats.get(i).cloned(), event_fd))
        })
        .collect()
}

/// What a core's thread needs to start.
struct CoreSetup {
    cluster: Cluster,
    /// The state machine of the group; only the first core has one.
    group: Option<Cluster>,
    mesh: Mesh<Message>,
    shared: Arc<Shared>,
    /// What it loads, and whether an import follows.
    source: Source,
    imports: bool,
    /// Listeners for the cluster bus.
    bus: Vec<OwnedFd>,
    /// Listeners for the metrics port; only the first core has any.
    metrics: Vec<OwnedFd>,
}

/// Connects the cores with each other, and opens the ports of the cluster bus and of the metrics.
fn prepare_cores(
    config: &Config,
    shared: &Arc<Shared>,
    locations: &[CoreLocation],
    clusters: Vec<Cluster>,
    plan: &Plan,
) -> Result<Vec<CoreSetup>, String> {
    let meshes = mesh::connect_cores(locations.len());
    let mut setups = Vec::new();
    for ((i, (location, cluster)), mesh) in locations.iter().zip(clusters).enumerate().zip(meshes) {
        let options = listen::Options::new(config);
        let (mut bus, mut metrics) = (Vec::new(), Vec::new());
        if config.main_port() != 0 {
            bus = listen::listen_tcp(
                location.bus_port(),
                &listen::Options { bind: config.bus_bind(), ..options },
            )?;
        }
        if i == 0 && config.ringmaster.metrics_port != 0 {
            let options = listen::Options { bind: &config.ringmaster.metrics_bind, ..options };
            metrics = listen::listen_tcp(config.ringmaster.metrics_port, &options)?;
        }
        let (source, imports) = (plan.sources[i], plan.imports);
        setups.push(CoreSetup {
            cluster,
            group: None,
            mesh,
            shared: shared.clone(),
            source,
            imports,
            bus,
            metrics,
        });
    }
    Ok(setups)
}

fn random_id() -> String {
    let mut bytes = [0; 20];
    bytes.chunks_mut(8).for_each(|chunk| chunk.copy_from_slice(&random_u64().to_ne_bytes()[..chunk.len()]));
    NodeId::from_random(bytes).to_string()
}

/// Returns whether a file was written. A failure does not end the start, because the stock configurations of Redis and
/// Valkey name a folder that only root may write to.
fn write_pid_file(path: &str) -> bool {
    let write = || fs::write(path, format!("{}\n", std::process::id()));
    let warn = |e: &io::Error| {
        warning!(
            "Failed to write PID file {path}: {}. Set pidfile to a writable path, or remove it.",
            reason(e)
        )
    };
    !path.is_empty() && write().inspect_err(warn).is_ok()
}

/// Builds all cores, one after another, and waits until all are up. None runs before the last is built, or it would take
/// the others for failed.
fn start_cores(
    process: &Arc<Process>,
    config: &Config,
    setups: Vec<CoreSetup>,
    seats: &[Seat],
) -> Result<Vec<executor::Running>, String> {
    store::hash::set_hash_seed(random_u64());
    let ids: Vec<NodeId> = setups.iter().map(|setup| setup.cluster.my_id()).collect();
    let (shared, mail) = (setups[0].shared.clone(), setups[0].shared.bus_mail.clone());
    replication::process::sender::start(process.clone(), shared.replication.clone())?;
    trunks::start(
        process.clone(),
        mail,
        ids.clone(),
        Box::new(move |channel| shared.subscribers(channel).collect()),
    )?;
    let (report, reports) = channel();
    let (mut running, mut signals) = (Vec::new(), Vec::new());
    for (i, setup) in setups.into_iter().enumerate() {
        let (process, config, ids, report) = (process.clone(), config.clone(), ids.clone(), report.clone());
        let (signal, may_run) = channel();
        signals.push(signal);
        let main = move || core_main(i as u16, process, config, ids, setup, report, may_run);
        let core = executor::spawn(&format!("core-{i}"), seats.get(i).cloned(), main);
        running.push(core.map_err(|e| format!("core-{i} did not start: {e}"))?);
        // The thread reports once its core is built. If it cannot start, it reports an error or ends the process.
        reports.recv().map_err(|e| format!("core-{i} did not start: {e}"))??;
    }
    signals.iter().for_each(|signal| _ = signal.send(()));
    reports.iter().take(running.len()).collect::<Result<(), String>>()?;
    Ok(running)
}

/// The main function of a core's thread: builds the core, starts its background tasks, and runs its event loop.
fn core_main(
    index: u16,
    process: Arc<Process>,
    config: Config,
    ids: Vec<NodeId>,
    setup: CoreSetup,
    report: Sender<Result<(), String>>,
    may_run: Receiver<()>,
) {
    if process.core_count() > 1 {
        log::set_core(index);
    }
    if process.core_count() > FEW_CORES {
        log::set_bursts(process.log_bursts().clone());
    }
    let ring = match open_ring(&process, index, &config, &setup.mesh) {
        Ok(ring) => ring,
        Err(why) => return drop(report.send(Err(why))),
    };
    let core = Core::new(index, process.clone(), setup.shared, config, ids, setup.cluster, setup.mesh);
    let core = Rc::new(RefCell::new(core));
    Core::set_self_ref(&core);
    let listeners: Vec<_> = setup.bus.iter().chain(&setup.metrics).map(AsRawFd::as_raw_fd).collect();
    bus::open(&core, setup.bus);
    trunks::attach(&core);
    serve::open(&core, setup.metrics);
    if report.send(Ok(())).is_err() || may_run.recv().is_err() {
        // The start has failed, and the main thread is ending the process.
        loop {
            std::thread::park();
        }
    }
    core.borrow_mut().update_clock();
    // Must be set before the cluster state machine can name a master: the master's data must not mix with the data that
    // is being loaded from files.
    let now_ms = core.borrow().env.now_ms();
    core.borrow_mut().loading.begin(now_ms, 0);
    core.borrow_mut().cluster.set_stored(Stored::Loading);
    core.borrow_mut().announce_siblings();
    if let Some(cluster) = setup.group {
        group::begin(&mut core.borrow_mut(), cluster);
    }
    core.borrow_mut().run_cluster_timers();
    executor::spawn_local(cron::run(core.clone()));
    executor::spawn_local(load_and_serve(core.clone(), setup.source, setup.imports));
    if index == 0 {
        executor::spawn_local(probes::feed_watchdog(core.clone()));
    }
    // The receiver is gone only if the process is ending anyway.
    let _ = report.send(Ok(()));
    runtime::allocator::cache_blocks(true);
    EventLoop::new(core, ring).run();
    // The kernel frees a ring, and the ports that it waits at, only some time after the process has ended.
    for listener in listeners {
        // SAFETY: takes no pointers; the descriptor is open, since the task that owns it never ends.
        unsafe { libc::shutdown(listener, libc::SHUT_RDWR) };
    }
}

/// Loads a core's data from its files. The last core to finish logs that the server is ready.
async fn load_and_serve(core: Rc<RefCell<Core>>, source: Source, imports: bool) {
    let loaded = storage::load_data(&core, source).await;
    let is_current = loaded == storage::Loaded::Current;
    let is_last = {
        let core = &mut *core.borrow_mut();
        core.data
            .check_loaded_databases(&core.env, &core.cluster)
            .unwrap_or_else(|sentence| fatal(&sentence));
        indexes::files_loaded(core);
        core.update_recording();
        if imports || core.aof.has_loaded_mark() || awaits_functions(core, source != Source::Nothing) {
            core.loading.begin(core.env.now_ms(), 0)
        } else {
            core.loading.end()
        }
        let (facts, now) = (core.replication.facts(), core.env.bus_now());
        let is_unranked =
            loaded == storage::Loaded::OfEarlierEpoch || facts.offset == 0 && core.data.keys().are_empty();
        core.cluster.set_replication(facts);
        core.cluster.set_stored(loaded.stored(core));
        match () {
            // A current AOF may hold writes that no replica has got.
            () if is_current => core.cluster.log_loaded(settings::syncs_every_write(core.env.config()), now),
            () if imports => {}
            () if is_unranked => core.cluster.unranked_data_loaded(now),
            () => core.cluster.snapshot_loaded(facts.offset, now),
        }
        core.shared.group.note_load(is_current);
        core.settle_loaded_aof();
        storage::reconcile_slots(core);
        if core.cluster.myself().is_master() && !core.cluster.offered_slots().is_empty() {
            // Their keys must go if the offers lapse, as they would have without the restart.
            core.node.note_promotion(now);
        }
        // The link to the master waited for this, because the files hold the replication offset to resume from.
        replication::reconnect(core);
        core.env.process().core_is_ready()
    };
    if is_last && imports {
        import_files(&core).await.unwrap_or_else(|sentence| fatal(&sentence));
        align_at_start(&core).await;
    } else if is_last {
        storage::restore_position(&core).await;
        align_at_start(&core).await;
    }
    if is_last {
        follow::begin_at_start(&mut core.borrow_mut());
        if core.borrow().env.config().is_replicated() {
            group::files_loaded(&core).await;
        }
        log::process_notice("Ready to accept connections tcp");
        supervisor::notify("READY=1\nSTATUS=Ready to accept connections\n");
    }
}

fn open_ring(
    process: &Process,
    core: u16,
    config: &Config,
    mesh: &Mesh<Message>,
) -> Result<ClientRing, String> {
    let mut ring = ClientRing::new(process.api()).map_err(|e| match process.api() {
        Api::IoUring => ring::explain(&e, process.core_count()),
        Api::Epoll => format!("epoll cannot be set up: {e}"),
    })?;
    if let microseconds @ 1.. = config.ringmaster.busy_poll_usec
        && let Err(e) = ring.set_busy_poll(microseconds)
        && core == 0
    {
        warning!("busy-poll-usec has no effect, because it needs io_uring and Linux 6.9 or newer: {e}");
    }
    mesh.open(&ring);
    let event_fd = process.cores()[usize::from(core)].event_fd();
    executor::init(event_fd).map_err(|e| format!("core-{core} did not start: {e}"))?;
    Ok(ring)
}
