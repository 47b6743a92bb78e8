//! The metrics port: an HTTP server for Prometheus, and a dashboard with live values and hot keys.
//!
//! One core serves the port and asks the others for their values.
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

pub use collect::answer_sibling;
