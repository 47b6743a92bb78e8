//! The ports that a process takes, and what to tell an operator whose ports do not fit.

use std::ops::Range;

use cluster::BUS_PORT_OFFSET;
use config::Config;
use runtime::log::warning;

const PORT_MAX: usize = u16::MAX as usize;

/// Consecutive ports with one purpose.
struct Span {
    /// The directive that sets the first one.
    directive: &'static str,
    ports: Range<usize>,
}

impl Span {
    fn describe(&self) -> String {
        let name = match self.directive {
            "cluster-port" => "the cluster bus",
            directive => directive,
        };
        match self.ports.len() {
            1 => format!("{name} ({})", self.ports.start),
            _ => format!("{name} ({} to {}, one for each core)", self.ports.start, self.ports.end - 1),
        }
    }
}

/// The first core's bus port, which may be too high. By default it is derived from the port under which other nodes know
/// the core.
fn wanted_bus_port(config: &Config) -> usize {
    let known_by =
        if config.tls.cluster && config.tls.port != 0 { config.tls.port } else { config.main_port() };
    match config.cluster.port {
        0 => usize::from(known_by) + usize::from(BUS_PORT_OFFSET),
        first => usize::from(first),
    }
}

/// The first core's bus port. A single core on a high port gets the highest one, so that it runs on any port that the
/// kernel finds free.
pub fn first_bus_port(config: &Config) -> u16 {
    u16::try_from(wanted_bus_port(config)).unwrap_or(u16::MAX)
}

/// The ports of `cores` cores.
fn spans(config: &Config, cores: usize) -> Vec<Span> {
    let own = &config.ringmaster;
    let all = [
        ("port", config.network.port, cores),
        ("tls-port", config.tls.port, cores),
        ("cluster-port", first_bus_port(config), cores),
        ("ingress-port", own.ingress_port, 1),
        ("ingress-tls-port", own.ingress_tls_port, 1),
        ("metrics-port", own.metrics_port, 1),
    ];
    all.into_iter()
        .filter(|(_, first, _)| *first != 0)
        .map(|(directive, first, count)| Span { directive, ports: first.into()..usize::from(first) + count })
        .collect()
}

/// Checks that all ports of `cores` cores exist.
///
/// # Errors
/// A message with the directive to change.
pub fn check_range(config: &Config, cores: usize) -> Result<(), String> {
    config.check_announced_ports(cores).map_err(|(name, why)| format!("{name}: {why}"))?;
    let (highest, bus) = (PORT_MAX + 1 - cores, wanted_bus_port(config));
    let cure = || {
        format!(
            "The cluster bus uses the client port plus {BUS_PORT_OFFSET}. Use a client port of {} or less, or set \
             cluster-port.",
            highest - usize::from(BUS_PORT_OFFSET)
        )
    };
    match spans(config, cores).into_iter().find(|span| span.ports.end - 1 > PORT_MAX) {
        Some(Span { directive: "cluster-port", .. }) if config.cluster.port == 0 => {
            return Err(format!(
                "{cores} cores need bus ports up to {}, above {PORT_MAX}. {}",
                bus + cores - 1,
                cure()
            ));
        }
        Some(Span { directive, ports }) => {
            return Err(format!(
                "{cores} cores need ports up to {}, above {PORT_MAX}. Set {directive} to {highest} or less.",
                ports.end - 1
            ));
        }
        None if bus > PORT_MAX => warning!(
            "The bus port would be {bus}, so {PORT_MAX} is used, where other nodes do not expect it. {}",
            cure()
        ),
        None => {}
    }
    Ok(())
}

/// Adds its likely cause to a `failure` to listen, if the process needs a port twice. That alone is no error, because
/// the metrics may be on other addresses.
pub fn explain(failure: String, config: &Config, cores: usize) -> String {
    let spans = spans(config, cores);
    let mut pairs = spans.iter().enumerate().flat_map(|(i, a)| spans[i + 1..].iter().map(move |b| (a, b)));
    match pairs.find(|(a, b)| a.ports.start < b.ports.end && b.ports.start < a.ports.end) {
        Some((a, b)) => {
            format!(
                "{failure}. The settings for {} and {} overlap: change {}.",
                a.describe(),
                b.describe(),
                b.directive
            )
        }
        None => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(port: u16, bus: u16, ingress: u16) -> Config {
        let mut config = Config::default();
        (config.network.port, config.cluster.port, config.ringmaster.ingress_port) = (port, bus, ingress);
        config
    }

    #[test]
    fn ports_that_are_too_high_are_named() {
        for (port, bus, cores) in [(55534, 0, 2), (60000, 7000, 2), (60000, 0, 1), (0, 0, 2)] {
            assert_eq!(check_range(&config(port, bus, 0), cores), Ok(()), "{port}");
        }
        for (port, bus, cure) in [
            (60000, 0, "Use a client port of 55534 or less, or set cluster-port."),
            (65535, 7000, "Set port to 65534 or less."),
            (7000, 65535, "Set cluster-port to 65534 or less."),
        ] {
            let message = check_range(&config(port, bus, 0), 2).unwrap_err();
            assert!(message.ends_with(cure), "{message}");
        }
    }

    #[test]
    fn ports_that_overlap_are_named() {
        let explained = |bus, ingress| explain("Failed".into(), &config(7000, bus, ingress), 4);
        assert_eq!(explained(0, 7004), "Failed");
        assert_eq!(
            explained(0, 7003),
            "Failed. The settings for port (7000 to 7003, one for each core) and ingress-port (7003) overlap: change \
             ingress-port."
        );
        assert!(explained(6997, 0).ends_with("change cluster-port."));
    }
}
