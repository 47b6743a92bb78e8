//! The progress line of a run. Shown only if stderr is a terminal.

use std::io::{IsTerminal, Write, stderr};
use std::time::Duration;

use crate::engine::Load;
use crate::process::terminal_width;
use crate::stats::Second;
use crate::text::{count, milliseconds};

/// Maximum and minimum width of the progress bar.
const BAR_WIDTH: usize = 24;
const BAR_WIDTH_MIN: usize = 4;

/// The state of the progress line.
pub struct Live {
    on: bool,
    requests: Option<u64>,
    duration: Option<Duration>,
    answered: u64,
}

impl Live {
    /// Creates the progress line for this load. `wanted` is `false` with `--quiet`.
    pub fn new(load: &Load, wanted: bool) -> Live {
        let on = wanted && stderr().is_terminal();
        Live { on, requests: load.requests, duration: load.duration, answered: 0 }
    }

    /// Shows the completed second `index`.
    pub fn show(&mut self, index: usize, second: &Second) {
        self.answered += second.counts.answered;
        if !self.on {
            return;
        }
        let (p50, p99, max) = second.quantiles;
        let failed = second.counts.failed();
        let errors = if failed > 0 { format!("  {} failed", count(failed)) } else { String::new() };
        let figures = format!(
            "{:>4} s {:>10}/s  p50 {}  p99 {}  max {} ms{errors}",
            index + 1,
            count(second.counts.answered),
            milliseconds(p50),
            milliseconds(p99),
            milliseconds(max),
        );
        self.print(&fit(self.share(index), &figures, terminal_width()));
    }

    /// Clears the line.
    pub fn end(&self) {
        if self.on {
            self.print("");
        }
    }

    fn share(&self, index: usize) -> f64 {
        let by_time = self.duration.map_or(0.0, |d| (index + 1) as f64 / d.as_secs_f64());
        let by_count = self.requests.map_or(0.0, |n| self.answered as f64 / n.max(1) as f64);
        by_time.max(by_count)
    }

    fn print(&self, line: &str) {
        // The measurement continues if the terminal is gone.
        let _ = write!(stderr(), "\r\x1b[K{line}");
        let _ = stderr().flush();
    }
}

/// Combines a bar that is filled by `share` with the figures. The bar is omitted if there is no room, because a line
/// that wraps could not be cleared.
fn fit(share: f64, figures: &str, columns: usize) -> String {
    let room = columns.saturating_sub(figures.chars().count() + 4).min(BAR_WIDTH);
    let full = (share.clamp(0.0, 1.0) * room as f64).round() as usize;
    let bar = match room {
        BAR_WIDTH_MIN.. => format!("[{}{}] ", "#".repeat(full), ".".repeat(room - full)),
        _ => String::new(),
    };
    (bar + figures).chars().take(columns.saturating_sub(1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_never_wraps() {
        let figures = "  12 s  1,234,567/s  p50 0.042  p99 12.3  max 1234 ms  1,234,567 failed";
        for columns in [0, 20, 80, 81, 100, 300] {
            let line = fit(0.5, figures, columns);
            assert!(line.len() < columns.max(1), "{columns}: {line}");
        }
        assert_eq!(fit(0.5, "x", 80), format!("[{}{}] x", "#".repeat(12), ".".repeat(12)));
    }
}
