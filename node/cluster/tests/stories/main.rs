//! Scenario tests with a few nodes on a network without faults.

mod absent;
mod access;
mod addresses;
mod announced;
mod balance;
mod candidacy;
mod commands;
mod cut_off;
mod doubts;
mod failed_owners;
mod failover;
mod formation;
mod in_sync;
mod kit;
mod mixed_moves;
mod moved_back;
mod moves;
mod moves_and_failovers;
mod open_offers;
mod orders;
mod returning_target;
mod rival_successors;
mod second_masters;
mod siblings;
mod stable;
mod unaware_replicas;
