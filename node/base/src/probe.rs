//! What the simulator needs from inside the server: marks in rare branches, and limits that it can make small.
//!
//! A mark tells the simulator that a rare branch was taken, so that a long run can list the branches that it never
//! reached. A small limit lets a few hundred short keys fill a queue or outlast a time slice. A real server installs
//! nothing: its marks do nothing, and its limits have their usual values.
//!
//! This is decided at run time, because Cargo would also turn on a feature of the simulator in a server that is built
//! with it. So neither [`mark`] nor [`limit`] belongs on the path of an ordinary request. A limit that is needed there
//! is read once, into a field.

use std::sync::OnceLock;

/// Declares [`Mark`] from a table of names with their descriptions.
macro_rules! marks {
    ($($(#[$description:meta])+ $name:ident,)+) => {
        /// A rare branch of the server.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mark {
            $($(#[$description])+ $name,)+
        }

        impl Mark {
            /// All marks. The index of a mark is `mark as usize`.
            pub const ALL: &[Mark] = &[$(Mark::$name,)+];

            /// The name of the mark, as it is written in the code.
            pub fn name(self) -> &'static str {
                match self {
                    $(Mark::$name => stringify!($name),)+
                }
            }
        }
    };
}

marks! {
    // Rings, sockets and the mesh
    /// A new connection goes to the core whose CPU receives its packets.
    ConnectionFollowsItsCpu,
    /// The kernel holds completions that did not fit into the completion queue.
    CompletionQueueOverflows,
    /// A send has left some of its bytes for the next one.
    SendIsPartial,
    /// A receive has ended for lack of buffers, or to pause its client.
    ReceiveIsInterrupted,
    /// A message stays with its sender, because the queue to the sibling is full.
    MeshQueueIsFull,
    /// A client leaves its further requests for the next iteration.
    ClientYields,
    /// A client is closed while its replies wait for the disk.
    HeldRepliesAreDropped,
    /// A long reply is written in parts while other commands run.
    ReplyIsWrittenInParts,
    /// The rest of a long reply is written at once, because its key is about to change.
    LongReplyIsCompletedEarly,

    // The ingress
    /// A request waits for a pause, a migration or earlier requests of its client.
    RequestIsPostponed,
    /// EXEC is refused or redirected, and its transaction is discarded.
    ExecIsRefused,
    /// A forwarded command waits for a pause or a migration.
    ForwardedCommandIsPostponed,
    /// A forwarded command is passed on, because its keys have left.
    ForwardedCommandFollowsSlot,
    /// The owner of the keys refuses a forwarded command.
    ForwardedCommandIsRefused,
    /// A large reply goes to the core of its client without a copy.
    ReplyIsLent,
    /// The pieces of a request answer in one message.
    AnswersAreJoined,
    /// The core that has run a request sends the reply to the client of a sibling.
    SiblingSendsReply,
    /// The socket does not take all of it.
    SendOfSiblingIsPartial,
    /// The core of that client needs the socket meanwhile.
    CoreAwaitsSendOfSibling,
    /// The replication thread takes the connection of a replica from its core.
    ReplicaIsLent,
    /// A core that writes finds a replica of the process above its hard output buffer limit.
    WriterDropsSlowReplica,
    /// A forwarded read is answered while other replies wait for the logs of siblings.
    ReadOvertakesShares,
    /// The barrier of a slot move waits behind postponed commands.
    BarrierIsPostponed,
    /// A connection moves to another core.
    ClientMoves,
    /// A request that needs the lock waits until its core has the turn.
    RequestWaitsForTurn,
    /// A gate does not admit a transaction, which takes the lock then.
    GateRefusesTransaction,
    /// A gate does not admit a pipeline, which goes on with a single command.
    GateRefusesPipeline,
    /// A core logs the commands of pipelines as its share of a ticket.
    PipelineIsTied,
    /// A request waits until the earlier writes of its client are settled.
    RequestAwaitsLogs,
    /// A coordinator gives up waiting for a busy core.
    CoreIsTooLateToBeHeld,
    /// A brief transaction gets its cores beside one that has the lock on all.
    TransactionPassesScript,
    /// The latter then needs one of these cores, and waits.
    ScriptAwaitsTransaction,
    /// A transaction that had expected to pass waits for its turn instead.
    TransactionCannotPass,
    /// A function was confined on the core of its client, and is not on that of its keys.
    FunctionIsReplacedOnItsWay,
    /// A script that began without the lock needs a key outside its slot.
    ScriptLeavesSlot,
    /// Other requests run before such a script has the lock.
    ScriptIsInterrupted,
    /// Such a script is in a transaction, which gets the lock without letting go of its cores.
    TransactionTakesAllCores,
    /// It has to let go of them.
    TransactionIsInterrupted,
    /// It goes on waiting for a suspended script although a shutdown was requested.
    InterruptedScriptDelaysShutdown,
    /// A core runs its piece of a transaction that writes without the lock.
    QueuedTransactionWrites,
    /// A call of SCAN goes on at the owner of the next slots.
    ScanGoesToNextCore,
    /// A cross-core transaction asks a further core for a key.
    TransactionFollowsKey,
    /// A core makes a cross-core transaction wait.
    TransactionIsPostponed,
    /// DBSIZE or KEYS finds keys on two cores after an interrupted MIGRATE.
    IngressLeavesOutCopies,
    /// The ingress answers TRYAGAIN instead of ASK, because the target may have copies of other keys.
    IngressWithholdsAsk,
    /// A replica redirects a read, because it is still applying the import of that slot.
    ReplicaIsBehindImport,
    /// MIGRATE sends keys to a shard whose old master is not known as a replica yet.
    MigrateMeetsTwoMasters,
    /// MIGRATE asks a process without replicas to sync the keys.
    MigrateAwaitsTargetAof,
    /// The reply that a migrating slot is empty waits for the AOF or the replicas.
    EmptiedSlotAwaitsLogs,
    /// The new owner of a slot takes another epoch, because the source has failed before it confirmed the move.
    ImportOutbidsUnheardSource,
    /// A migration or a pause takes the lock first, so that no script is halfway.
    ObstacleTakesLock,
    /// A cross-core transaction makes a core take slots ahead of its other messages.
    SlotIsTakenEarly,
    /// A command on all keys needs a further round to find the slots that are between two cores.
    SlotsAreCollectedAgain,

    // Synchronous replication
    /// A replica does not stand for election, because it may lack acknowledged writes.
    ReplicaIsOutOfSync,
    /// A voter refuses a candidate that does not know of its removal from the in-sync set.
    VoterRefusesReplicaOutOfSync,
    /// A voter does not accept an in-sync set, because it has voted to replace its master.
    InSyncSetMeetsVote,
    /// A voter forgets a vote, because its failover is over.
    VoteIsClosed,
    /// A claim to the slots of its own shard is ignored, because the in-sync set is of another master.
    ClaimLosesToInSyncSet,
    /// A candidate has the vote of a master that may have been replaced, and asks its successor.
    CandidateAsksWitness,
    /// A node hears of an open vote for a replica that seems to have given up, and pings it.
    NewsOfVoteIsChecked,
    /// A script or a transaction is refused, because a failover could keep a part of it.
    TransactionOnSeveralSlotsIsRefused,
    /// The same for one command.
    CommandOnSeveralSlotsIsRefused,
    /// A master that may have been replaced refuses a command that routing has let through.
    DoubtfulMasterRefusesCommand,
    /// A manual failover waits until the replicas have confirmed all replies.
    FailoverAwaitsConfirmation,
    /// The replica of a manual failover has no connection to this process.
    FailoverAwaitsReplica,
    /// With `appendfsync always`, the replica of a manual failover has all writes, and waits until they are on its disk.
    FailoverAwaitsFsync,
    /// A manual failover has timed out, and the master stays paused because its replica may have won.
    PauseOutlastsTimeout,
    /// A master restarts during a manual failover, and stays paused.
    PauseOutlastsRestart,
    /// With `appendfsync always`, a replica of the process acknowledges less than it has applied.
    AckAwaitsFsync,
    /// A master that shuts down asks a replica again, which has caught up meanwhile.
    ShutdownAwaitsReplica,
    /// Clients are closed, because their replies cannot be confirmed.
    UnconfirmedRepliesAreDropped,

    // Blocked clients
    /// A blocked client arrives at a sibling with the table of its slot.
    BlockedClientMovesWithSlot,
    /// A blocked client is sent after keys that were copied to a sibling.
    BlockedClientFollowsSlot,
    /// The key of a blocked client was written, but its command must not run yet.
    BlockedClientIsHeldBack,
    /// A wait ends with an error, because its slot has left or the cluster is down.
    BlockedClientIsTurnedAway,
    /// A command that waits for keys of several slots runs again.
    CrossCoreWaitRunsAgain,
    /// One core serves a pop that waits on several.
    ClaimIsTakenToPop,
    /// A pop on keys of several cores meets one that leaves it to a cross-core transaction.
    SearchNeedsLock,

    // Search
    /// A search goes on in a further slice.
    SearchPauses,
    /// A search begins again, because keys have moved between cores.
    SearchBeginsAgain,
    /// A search has parts in another process.
    SearchAsksOtherProcess,
    /// A search finds the keys of one slot on two nodes.
    SearchMeetsSplitSlot,
    /// A search waits for the end of a manual failover.
    SearchAwaitsFailover,

    // Suspended scripts
    /// A script of a cross-core transaction is suspended.
    ScriptSuspendsAllCores,
    /// The rest of a transaction waits for its suspended script.
    ScriptSuspendsExec,
    /// An export stands still while a script is suspended.
    ScriptDelaysExport,
    /// A command of an import waits for a suspended script.
    ScriptDelaysImport,
    /// A replica keeps what its master sends until a suspended script has ended.
    ScriptDelaysStream,
    /// A SETSLOT that the replicas have confirmed waits for a script.
    ScriptDelaysSetSlot,
    /// The pause of a manual failover waits for a suspended script.
    ScriptDelaysFailover,
    /// A script ends after its core has become a replica.
    ScriptOutlivesMaster,
    /// Two scripts kept a core busy when it became a replica, and one of them has ended.
    DemotionOutlastsScript,
    /// A script that has written elsewhere goes on to a core that has become a replica meanwhile.
    ScriptReachesDemotedCore,
    /// The rest of a request runs although the cluster is down by now.
    RequestOutlastsCluster,
    /// A request is refused because another node may have its key, after an interrupted migration.
    RequestMeetsSplitSlot,

    // Eviction and expiry
    /// A key is evicted.
    KeyIsEvicted,
    /// Eviction frees removed keys before it evicts others.
    EvictionFreesGarbage,
    /// Memory is over the limit on a replica or during a pause.
    EvictionIsForbidden,
    /// A core has a sibling evict keys.
    SiblingMustEvict,
    /// Writes wait until a sibling has evicted keys.
    WritesWaitForEviction,
    /// A core stops waiting for its siblings to evict, because one of them is stalled.
    EvictionPassesStalledCore,
    /// Writes wait until the siblings have taken published messages.
    WritesWaitForMesh,
    /// A client has sent so much to siblings that it waits for their replies.
    PipelineWaitsForSiblings,
    /// A full synchronization waits for that of a sibling.
    SyncWaitsForMemory,
    /// Defragmentation moves a key or a part of a value.
    DefragMovesBlock,
    /// It has emptied pages of other cores, and waits until these have freed them.
    DefragAwaitsSiblings,
    /// The keys of a slot are copied into the memory of their new core.
    SlotMemoryFollows,

    // Snapshots and RDB files
    /// A snapshot writes a key out of order, because the key is about to change.
    SnapshotSavesOldValue,
    /// A snapshot freezes a large value that is about to change, and writes it later.
    SnapshotFreezesOldValue,
    /// A part of a value is copied, because it changes while a copy of the value shares it.
    SharedPartIsCopied,
    /// An element of a hash, set or sorted set is removed or replaced while a frozen copy has it.
    FrozenTableKeepsItem,
    /// Such a value is deleted before its frozen copy.
    FrozenTableOutlivesKey,
    /// A string changes in place while it has a frozen copy.
    FrozenStringKeepsPages,
    /// The keys of a slot are removed or replaced during a snapshot.
    SlotLeavesDuringSnapshot,
    /// All keys are deleted during a snapshot.
    FlushDuringSnapshot,
    /// A background save has written its file, but must not rename it any more.
    CompleteSaveIsUnwanted,
    /// A background save fails.
    BackgroundSaveFails,
    /// A save keeps the RDB file of a core that has not changed.
    SaveSkipsCore,
    /// A start loads a snapshot whose keys are not exactly those of its replication offset.
    StartLoadsInexactSnapshot,
    /// A save finds that two cores serve a slot, because it has just moved.
    SaveFindsSlotTwice,
    /// A start renames the files of a save that had written its manifest.
    StartCompletesSave,
    /// A kept RDB file is deleted, because newer files hold its slots.
    KeptDumpIsRemoved,
    /// A core hears that its save has failed after the manifest was replaced only when the next save has failed too.
    NamedFileOutlastsLaterSave,
    /// A starting core takes slots from another file than its own.
    StartGathersSlots,
    /// A starting core sets aside loaded keys of other nodes' slots.
    StartKeepsForeignKeys,
    /// A starting master loads an expired key, because replicas may have it.
    StartKeepsExpiredKey,
    /// A start with fewer cores takes along the files of a core that is gone.
    StartRemovesCores,

    // The append-only file
    /// A write to the AOF fails.
    AofWriteFails,
    /// The part of a failed write that has reached the AOF is cut off.
    AofWriteIsUndone,
    /// An fsync of the AOF fails.
    AofFsyncFails,
    /// A rewrite has replaced an AOF whose fsync had failed.
    AofIsRepairedByRewrite,
    /// A start cuts an incomplete command or transaction off the AOF.
    AofTailIsCut,
    /// A start finds zeros at the end of the AOF.
    AofEndsWithZeros,
    /// A start cuts off commands that depend on what the AOF of a sibling lacks.
    AofIsCutForSibling,
    /// A core syncs the AOF of a sibling that has stalled.
    SiblingSyncsStalledAof,
    /// Replies wait until a sibling has stored its share of a cross-core transaction.
    RepliesWaitForSiblingAof,
    /// An AOF rewrite fails after it has begun.
    RewriteFails,
    /// An AOF rewrite is cancelled.
    RewriteIsCancelled,
    /// A core without an AOF installs the snapshot of a master while a sibling has one.
    FullSyncOvertakesAppendonly,
    /// The AOF moves to another folder.
    AofMoves,

    // Replication and failover
    /// A replica continues from the backlog.
    PartialResyncSucceeds,
    /// A replica cannot continue from the backlog.
    PartialResyncFails,
    /// A replica will try PSYNC again, because its master is loading, busy or has no link.
    PsyncIsPutOff,
    /// A snapshot waits until a replica has taken its earlier bytes.
    FullSyncWaitsForReplica,
    /// All receivers of a snapshot have disconnected.
    FullSyncIsAbandoned,
    /// A replica that waits for a snapshot tests its connection.
    ReplicaProbesSilentMaster,
    /// A replica counts once, although its previous connection is still open.
    ReplicaHasTwoConnections,
    /// A start loads a save in place of AOFs that are older.
    LaterSaveReplacesAofs,
    /// A replica of the ingress gets one snapshot of all cores.
    FullSyncJoinsCores,
    /// One core is flushed, so the replicas of the process need a full synchronization.
    FlushOfCoreBreaksHistory,
    /// A process that follows a master has several cores parse one read.
    ReplicaParsesOnSeveralCores,
    /// It applies one read in several batches.
    ReplicaSplitsRead,
    /// Cores copy their keys of a snapshot that a sibling is reading.
    SnapshotIsSpreadOverCores,
    /// A process that follows a master runs one command at a time, because a slot has moved or a subscriber listens.
    ReplicaRunsBatchSerially,
    /// A start continues the stream of the process from the offset in its AOFs.
    StartFindsStreamOffset,
    /// It cannot, because an AOF is ahead of the others or behind them.
    AofsEndAtDifferentOffsets,
    /// A member of a group pipes a client to the master.
    ClientIsRelayed,
    /// A request waits until the group has a master.
    RequestAwaitsMaster,
    /// Requests that have not run go back to the member that has relayed them.
    MasterReturnsRequests,
    /// A client outlasts its link to the master.
    RelayedClientComesBack,
    /// It is closed with its link.
    RelayedClientIsClosed,
    /// The element of a blocking pop goes back, because the member that relays the client does not answer.
    PopOfLostGuestIsUndone,
    /// A start loads the AOFs from before a full synchronization, because the new ones were not complete.
    StartTakesBackFullSync,
    /// A replica that is empty or was not in step does not stand for election.
    ReplicaAwaitsMaster,
    /// CLUSTER FAILOVER FORCE waits until the replica has synchronized with its working master.
    ForceAwaitsFirstSync,
    /// Two replicas of a shard have a manual failover, and one stops asking for votes.
    ManualCandidateGivesWay,
    /// A silent core is not suspected, because nothing could replace it.
    SlowCoreIsAwaited,
    /// A new link repeats the request for a manual failover.
    FailoverRequestIsRepeated,
    /// A replica starts a failover for `cluster-role-balance`.
    ReplicaRestoresBalance,
    /// It waits until its machine has given other masters away.
    BalanceGivesFirst,
    /// A process has opened a trunk to another one.
    TrunkIsOpened,
    /// The heartbeat of a process saves a ping to one of its cores.
    HeartbeatVouches,
    /// A restarted master waits for a replica that does not answer.
    RestartAwaitsSilentReplica,
    /// It waits for one that is still loading a snapshot from before the restart.
    RestartAwaitsLoadingReplica,
    /// A master has not run for the node timeout, and waits to hear whether it has been replaced.
    StalledMasterAwaitsNews,
    /// It hears that it has been, or that it is cut off, and drops its replies.
    StalledMasterHasLostRole,
    /// The master of a group stops serving, because its first core has not run for the node timeout.
    GroupStopsForItsFirstCore,
    /// A member of a group learns the port of another's ingress from an answer, before that one has pinged it.
    MemberAnswersWithItsIngress,
    /// A node takes over from a restarted master to which it has never been connected.
    UnlinkedReplicaTakesOver,
    /// A master and its replica have both restarted, and only the replica has found data.
    OnlyReplicaHasFiles,
    /// A core gets FCALL between its demotion and the arrival of the libraries of its siblings.
    DemotedCoreLacksFunction,
    /// A replica declines to replace a restarted master, whose snapshot is newer.
    ReplicaIsBehindSnapshot,
    /// A replica holds back for a better one until the votes of its own earlier election have lapsed.
    CandidateLetsVotesLapse,
    /// A replica keeps its files, because its master has gone on from data that may be older.
    OverruledReplicaKeepsFiles,
    /// A replica wins an election for which neither its master nor an operator has asked.
    FailedMasterIsReplaced,
    /// WAIT tells a client that a full synchronization may have replaced its writes.
    WaitReportsLoss,
    /// A full synchronization begins on a replica that may have writes which its master lacks.
    ReplicaHasDiverged,
    /// A script that has written is refused by a core that has restarted with older data.
    ScriptMeetsStaleCore,
    /// The data of a replica still count during a full sync, although its master has a new replication ID.
    ReplicaOutlastsReplicationId,

    // Slot migration
    /// An export fails or is cancelled.
    ExportFails,
    /// A master that may have been replaced refuses to move slots.
    DoubtfulMasterKeepsSlots,
    /// An export finds that a key is gone.
    ExportSendsDeletion,
    /// An export freezes a key to send it in slices.
    ExportFreezesKey,
    /// Keys have changed since they were sent for the copy that the target saves.
    ExportCatchesUpEarly,
    /// An export holds writes, so that the copy which its target saves is of one moment.
    ExportCompletesCopy,
    /// An export queues a command for a large key that it has sent.
    ExportSendsChange,
    /// Those commands outgrow their keys, which are sent again instead.
    ExportDropsChanges,
    /// The target has not claimed the slots by the end of the pause.
    ExportIsNotClaimed,
    /// An import fails or is cancelled, and its keys are deleted.
    ImportIsDropped,
    /// A node that cannot write `nodes.conf` refuses an import.
    FailingDiskRefusesImport,
    /// The keys of another process are saved before their slots are claimed.
    ImportIsSaved,
    /// ADDSLOTS gives a node a slot of which another still has keys.
    OwnerCollectsKeys,
    /// A node takes a new epoch while it has granted a slot.
    EpochSparesGrantedSlot,
    /// A claim of the target of a migration is older than its request for the slot.
    ClaimPrecedesRequest,
    /// The sibling to which slots are granted has become a replica.
    GrantOutlivesSibling,
    /// A replica is promoted while its master has granted a slot.
    SuccessorDoubtsGrant,
    /// A node with slots in doubt or offers is told of a failed master that has slots.
    DoubterHearsOfFailedOwner,
    /// The target of a migration offers its replicas the slots that it has been granted.
    OfferFollowsGrant,
    /// A promoted replica takes a slot whose claim it had not heard from its master.
    SuccessorTakesOffer,
    /// A promoted replica that has restarted imports a slot again, whose keys MIGRATE had brought.
    SuccessorImportsAgain,
    /// A restarted master refuses to remove a member that is running and may have newer data.
    AwaitedMemberStays,
    /// A member learns from gossip of a master of its group whose address another process has by now.
    LostMasterIsIntroduced,
    /// A replica that may lack more than a moment of writes is promoted, so the others keep their data.
    LaggingReplicaIsPromoted,
    /// A master is replaced by its predecessor, which has never followed it.
    PredecessorReplacesSuccessor,
    /// A restarted member of a group denies its vote to a candidate with older data.
    RestartedMemberDeniesVote,
    /// A promoted replica deletes the keys of an import that its master did not finish.
    SuccessorDeletesImportedKeys,
    /// An import is refused because a SETSLOT for one of its slots is waiting for the replicas.
    ImportMeetsWaitingSetSlot,
    /// `slot-balance` moves slots.
    BalanceMovesSlots,
    /// During a resharding, the cluster state is saved in `nodes.conf.quick`.
    ClusterStateIsSavedQuickly,
    /// A start finds the newest cluster state in that file.
    StartUsesQuickSave,

    // Shutdown
    /// A shutdown is called off, and the core serves again.
    ShutdownIsCancelled,
    /// The client of a shutdown that does not happen is told so.
    ShutdownGetsError,
    /// A shutdown cancels an import.
    ShutdownCancelsImport,
    /// A replica has taken over from a master that shuts down.
    ShutdownHandsOver,
    /// The new master of a group need not wait for a lease.
    GroupHandsOver,
    /// A replica leaves its master's stream alone, because its final save may have begun.
    ShutdownDelaysStream,
    /// A core cannot store its data at a shutdown.
    ShutdownCannotStore,
    /// A script of the ingress is refused at a start, because some core has not loaded its data.
    ScriptMeetsLoadingCore,
}

/// What the simulator has installed.
struct Probe {
    on_mark: fn(Mark),
    small_limits: bool,
}

static PROBE: OnceLock<Probe> = OnceLock::new();

/// Makes the process report its marks to `on_mark`, and chooses its limits. Only the simulator calls this, before the
/// server starts.
///
/// # Panics
///
/// Panics if it is called twice in a process.
pub fn install(on_mark: fn(Mark), small_limits: bool) {
    assert!(PROBE.set(Probe { on_mark, small_limits }).is_ok(), "a probe is already installed");
}

/// Whether this is the simulator.
pub fn is_installed() -> bool {
    PROBE.get().is_some()
}

/// Reports that a rare branch was taken.
#[cold]
pub fn mark(mark: Mark) {
    if let Some(probe) = PROBE.get() {
        (probe.on_mark)(mark);
    }
}

/// Checks in tests and in the simulator that a `rule` `holds`.
///
/// # Panics
/// If it does not.
#[inline]
pub fn require(holds: impl FnOnce() -> bool, rule: &str) {
    assert!(!cfg!(debug_assertions) && PROBE.get().is_none() || holds(), "broken rule: {rule}");
}

/// Returns `usual`, or `small` if the simulator has asked for small limits. The code must be correct with both.
pub fn limit<T>(usual: T, small: T) -> T {
    if PROBE.get().is_some_and(|probe| probe.small_limits) { small } else { usual }
}
