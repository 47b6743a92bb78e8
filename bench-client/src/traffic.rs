//! Recording traffic from a running server, and preparing it for a replay.

use std::io::{BufWriter, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::console;
use crate::options::Options;
use crate::process::INTERRUPTED;
use crate::recording::Recording;
use crate::target::Target;
use crate::text::{count, wrap};
use crate::workload::Workload;
use client::Admin;

/// Default duration of a recording.
const RECORD_DEFAULT: Duration = Duration::from_secs(60);
/// Interval at which a recorder without traffic checks whether its time is over.
const PAUSE: Duration = Duration::from_millis(200);

/// Records the commands that the server, or all masters of its cluster, receives. Writes them to `path` until the time
/// is over.
pub fn record(options: &Options, target: &Target, path: &Path) -> Result<(), String> {
    let until = Instant::now() + options.duration.unwrap_or(RECORD_DEFAULT);
    let failed = |e: std::io::Error| format!("cannot write {}: {e}", path.display());
    let output: Box<dyn Write + Send> = if path.as_os_str() == "-" {
        Box::new(std::io::stdout())
    } else {
        Box::new(private::create_file(path).map_err(failed)?)
    };
    let (output, lines) = (Mutex::new(BufWriter::new(output)), AtomicU64::new(0));
    let masters: Vec<SocketAddr> =
        target.map.masters().iter().map(|&node| target.map.nodes[usize::from(node)]).collect();
    let follow = |node: SocketAddr| -> Result<(), String> {
        let mut admin = Admin::connect(node, &target.login, PAUSE)?;
        admin.call(&["MONITOR"])?;
        let mut line = Vec::new();
        while Instant::now() < until && !INTERRUPTED.load(Ordering::Relaxed) {
            if admin.read_line(&mut line)? {
                let text = line.strip_prefix(b"+").unwrap_or(&line);
                output.lock().expect("writing does not panic").write_all(text).map_err(failed)?;
                lines.fetch_add(1, Ordering::Relaxed);
                line.clear();
            } else {
                // Flush while there is no traffic, so that the file is complete.
                output.lock().expect("writing does not panic").flush().map_err(failed)?;
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = masters.iter().map(|&node| scope.spawn(move || follow(node))).collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| "a recorder failed".to_string())?)
    })?;
    output.lock().expect("writing does not panic").flush().map_err(failed)?;
    console::note(&wrap(&format!("{} commands written to {}", count(lines.into_inner()), path.display())));
    Ok(())
}

/// Reads the recording at `path` and applies the speed or rate in `options`.
pub fn replay(options: &Options, target: &Target, path: &Path) -> Result<Workload, String> {
    let mut admin = target.admin(target.address)?;
    let mut positions = std::collections::HashMap::new();
    let mut key_position = |name: &str| {
        *positions.entry(name.to_string()).or_insert_with(|| target.first_key(&mut admin, name).unwrap_or(1))
    };
    let recording = Recording::read(path, |name| if target.map.cluster { key_position(name) } else { 0 })?;
    let left_out: Vec<String> =
        recording.left_out.iter().map(|(name, n)| format!("{} {name}", count(*n))).collect();
    if !left_out.is_empty() && !options.quiet {
        console::note(&wrap(&format!("left out of the replay: {}", left_out.join(", "))));
    }
    let recording = match (options.rate, recording.is_timed) {
        (Some(rate), _) => recording.at_rate(rate),
        (None, true) => recording.at_speed(options.speed.unwrap_or(1.0)),
        (None, false) => recording.at_speed(f64::INFINITY),
    };
    let name = path.file_name().map_or("replay".into(), |name| name.to_string_lossy().into_owned());
    Workload::repeating(&name, recording)
}
