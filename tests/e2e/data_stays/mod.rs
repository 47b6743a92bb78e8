//! Acknowledged writes survive where two features meet: saves, shutdown, slot migration, failover and scripts.

mod admission;
mod checker;
mod failover;
mod interrupted_moves;
mod migration;
mod moved_slots;
mod ordering;
mod resharding;
mod saves;
mod scripts;
mod sends;
mod startup;
mod whole_requests;
