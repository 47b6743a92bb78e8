//! Runs the subcommands.

use crate::bench;
use crate::cli::{Cli, Task};
use crate::compare;
use crate::console;
use crate::output::files;
use crate::process::Ending;
use crate::scale;
use crate::workload::file::{self, Overrides, presets};

/// Runs what the command line requests. The error is one line for the user.
pub fn execute(cli: Cli) -> Result<Ending, String> {
    match cli.task {
        None => bench::run(&cli.options),
        Some(Task::Compare { files, fail_if, html }) => {
            let comparison = compare::compare(&files, &fail_if)?;
            files::show_beside(html.iter(), &comparison.text());
            if let Some(path) = &html {
                files::put(path, compare::page::render(&comparison).as_bytes())?;
            }
            Ok(if comparison.is_good() { Ending::Good } else { Ending::Failed })
        }
        Some(Task::Scale(options)) => scale::run(&options),
        Some(Task::Workloads { name }) => workloads(name.as_deref()).map(|()| Ending::Good),
    }
}

fn workloads(name: Option<&str>) -> Result<(), String> {
    let Some(name) = name else {
        for (name, _) in presets() {
            console::show(format!("{name:<12} {}\n", file::load(name, &Overrides::default())?.about));
        }
        return Ok(());
    };
    let preset = presets().find(|(preset, _)| *preset == name);
    console::show(preset.ok_or_else(|| format!("no built-in workload '{name}'"))?.1);
    Ok(())
}
