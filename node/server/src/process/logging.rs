//! The settings of the log, and the last line before a fatal exit.

use std::io::{self, Write};

use config::{Config, LogFormat, LogLevel, LogTimestamp, reason};
use runtime::log::{self, Level, warning};

/// Logs `text` and ends the process at once, for errors after which the server cannot continue.
pub fn fatal(text: &str) -> ! {
    warning!("{text}");
    std::process::exit(1)
}

/// Sets up the log at a start, and says on standard error if its file cannot be written.
pub fn open_log(config: &Config) {
    configure_log(config);
    let path = &config.general.logfile;
    if !path.is_empty()
        && let Err(e) = log::open(path)
    {
        let _ = writeln!(
            io::stderr(),
            "Can't open the log file {path}: {}. Logging to standard output instead. Set logfile to a writable path.",
            reason(&e)
        );
    }
}

/// Applies the directives of the log.
pub fn configure_log(config: &Config) {
    let general = &config.general;
    let format = match general.log_format {
        LogFormat::Legacy => log::Format::Legacy,
        LogFormat::Logfmt => log::Format::Logfmt,
        LogFormat::Json => log::Format::Json,
    };
    let timestamp = match general.log_timestamp_format {
        LogTimestamp::Legacy => log::Timestamp::Legacy,
        LogTimestamp::Iso8601 => log::Timestamp::Iso8601,
        LogTimestamp::Milliseconds => log::Timestamp::Milliseconds,
    };
    log::configure(level(general.loglevel), log::Output { file: general.logfile.clone(), format, timestamp });
}

/// The log level for a `loglevel` directive.
fn level(level: LogLevel) -> Level {
    match level {
        LogLevel::Debug => Level::Debug,
        LogLevel::Verbose => Level::Verbose,
        LogLevel::Notice => Level::Notice,
        LogLevel::Warning | LogLevel::Nothing => Level::Warning,
    }
}
