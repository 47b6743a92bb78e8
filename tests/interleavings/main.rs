//! Runs the code with which cores synchronize under loom, a model checker. It tries the possible orders of the threads,
//! and the stale values that the memory model allows a load to return.
//!
//! Each model includes a source file of the server, which finds the types of [`sync`] in place of those of `std`. A model
//! fails if two threads use a cell without an ordering between them, or if all threads wait, as after a lost wake-up.

mod coordinator;
mod mesh;
mod sync;

/// Runs `model` once for each interleaving with at most so many `preemptions`. These are switches away from a thread
/// that could go on. Each further one multiplies the time, so only `tests/run unsafe` sets `EXTRA_PREEMPTIONS`.
fn explore(preemptions: usize, model: impl Fn() + Send + Sync + 'static) {
    let extra = std::env::var("EXTRA_PREEMPTIONS").map_or(0, |extra| extra.parse().expect("a number"));
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(preemptions + extra);
    builder.check(model);
}
