//! The calls that subjects make upwards, as the core answers them: one file for each group of subjects.

mod client;
mod cluster;
mod follow;
mod ingress;
mod keys;
mod migration;
mod scripts;
mod storage;
mod telemetry;
