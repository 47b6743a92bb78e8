//! What the rows measure: the commands of `--command`, or each workload of `--workload`.

use super::Options;
use crate::text::count;
use crate::workload::file::{self, APPLICATIONS, INGRESS, Overrides};

/// The keys of `--command`, which has no file to take them from.
const KEYS_DEFAULT: u64 = 1_000_000;
const SIZE_DEFAULT: usize = 32;
/// Thousands of connections that wait for one lock or one list are slow, which is a result and not a failure.
const WORKLOAD_TIMEOUT: &str = "60s";

/// One kind of load.
pub struct Load {
    /// The name of the workload. `None` for `--command`.
    pub name: Option<String>,
    pub about: String,
    /// The options that make the generator send it.
    pub arguments: Vec<String>,
    pub has_preload: bool,
    /// The pipeline depths to measure.
    pub depths: Vec<usize>,
}

/// The loads that `options` ask for. Mistakes are found here, before a server starts.
pub fn read(options: &Options) -> Result<Vec<Load>, String> {
    if options.workload.is_empty() {
        return Ok(vec![of_commands(options)?]);
    }
    let mut names: Vec<&str> = Vec::new();
    for name in &options.workload {
        let group = match &name[..] {
            "ingress" => &INGRESS[..],
            "applications" => &APPLICATIONS,
            name => &[(name, "")],
        };
        for &(name, _) in group {
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }
    names.into_iter().map(|name| of_workload(options, name)).collect()
}

fn of_commands(options: &Options) -> Result<Load, String> {
    let workload = file::from_commands(&options.command, &Overrides::default())?;
    let (keys, size) = (options.keys.unwrap_or(KEYS_DEFAULT), options.size.unwrap_or(SIZE_DEFAULT));
    let commands = options.command.iter().map(|command| format!("--command={command}"));
    Ok(Load {
        name: None,
        about: format!("{}; {} keys, values of {size} bytes", workload.about, count(keys)),
        arguments: commands.chain([format!("-r{keys}"), format!("-d{size}")]).collect(),
        has_preload: true,
        depths: if workload.can_pipeline() { options.pipeline.clone() } else { vec![1] },
    })
}

fn of_workload(options: &Options, name: &str) -> Result<Load, String> {
    let workload = file::load(name, &Overrides::default())?;
    if workload.runs().len() > 1 {
        return Err(format!("workload '{name}' runs its commands in turn, but a row measures one run"));
    }
    let mut arguments = vec![format!("--workload={name}"), format!("--timeout={WORKLOAD_TIMEOUT}")];
    arguments.extend(options.keys.map(|keys| format!("-r{keys}")));
    arguments.extend(options.size.map(|size| format!("-d{size}")));
    Ok(Load {
        name: Some(name.into()),
        arguments,
        has_preload: !workload.preload.is_empty(),
        depths: if workload.can_pipeline() { options.pipeline.clone() } else { vec![1] },
        about: workload.about,
    })
}
