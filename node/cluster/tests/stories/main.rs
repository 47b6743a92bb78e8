//! Scenario tests with a few nodes on a network without faults.

mod absent;
mod addresses;
mod announced;
mod candidacy;
mod commands;
mod failover;
mod formation;
mod in_sync;
mod kit;
mod moves;
mod orders;
mod siblings;
