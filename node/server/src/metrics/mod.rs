//! The metrics port: an HTTP server for Prometheus, and a dashboard with live figures and hot keys.
//!
//! One core serves the port and asks the others for their figures.
//!
//! - `serve`, `http`: accepts connections, checks permissions and answers; parses requests.
//! - `collect`: asks all cores.
//! - `table`, `sample`, `slots`: the list of all metrics, their values on a core, and the figures of its slots.
//! - `exposition`, `dashboard`, `hot_keys`: the pages.
//! - `probes`: health checks.

pub mod collect;
pub mod dashboard;
pub mod exposition;
pub mod hot_keys;
pub mod http;
pub mod probes;
pub mod questions;
pub mod sample;
pub mod serve;
pub mod slots;
pub mod table;
