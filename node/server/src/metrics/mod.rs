//! The metrics port: an HTTP server for Prometheus, and a dashboard with live values and hot keys.
//!
//! One core serves the port and asks the others for their values. It only reads, through the INFO views of the subjects
//! and through [`Observer`], and makes no calls upwards.
//!
//! - `serve`, `http`: accepts connections, checks permissions and answers; parses requests.
//! - `collect`, `questions`: asks all cores; the questions and their answers.
//! - `table`, `sample`, `slots`: the list of all metrics, their values on a core, and the values of its slots.
//! - `exposition`, `dashboard`, `hot_keys`: the pages.
//! - `probes`: whether the process is alive and ready.

mod collect;
mod dashboard;
mod exposition;
mod hot_keys;
pub mod http;
pub mod probes;
pub mod questions;
mod sample;
pub mod serve;
mod slots;
mod table;

use cluster::Cluster;
pub use collect::answer_sibling;

use crate::keyspace::Data;
use crate::mesh::Mesh;
use crate::process::env::Env;
use crate::scripts::Scripting;
use crate::storage::LoadState;
use crate::telemetry::Telemetry;

view! {
    /// Reads what the probes and the dashboard show besides the metrics.
    pub struct Observer<'a> {
        env: &'a Env,
        telemetry: &'a Telemetry,
        mesh: &'a Mesh,
        cluster: &'a Cluster,
        data: &'a Data,
        scripting: &'a Scripting,
        loading: &'a LoadState,
    }
    pub fn observer(&self);
}
