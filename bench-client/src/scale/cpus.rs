//! Divides the CPUs of the machine between servers and generator.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::{fmt, fs};

use serde::Serialize;

use super::Options;

/// CPUs as the kernel lists them: `0-3,8`. There is at least one, and none comes twice.
#[derive(Debug, Clone, Serialize)]
pub struct CpuList(pub Vec<usize>);

impl FromStr for CpuList {
    type Err = String;

    fn from_str(text: &str) -> Result<CpuList, String> {
        let number = |text: &str| text.parse().ok().filter(|cpu| *cpu < libc::CPU_SETSIZE as usize);
        let mut cpus = Vec::new();
        for part in text.trim().split(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range = number(first).zip(number(last)).filter(|(first, last)| first <= last);
            let (first, last) = range.ok_or("expected a CPU list such as 0-3,8")?;
            if let Some(twice) = (first..=last).find(|cpu| cpus.contains(cpu)) {
                return Err(format!("CPU {twice} is listed twice"));
            }
            cpus.extend(first..=last);
        }
        Ok(CpuList(cpus))
    }
}

impl fmt::Display for CpuList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = |cpus: &[usize]| match cpus {
            [first, .., last] => format!("{first}-{last}"),
            _ => cpus[0].to_string(),
        };
        f.write_str(&self.0.chunk_by(|a, b| a + 1 == *b).map(range).collect::<Vec<_>>().join(","))
    }
}

/// Who runs where, for one number of cores.
#[derive(Debug, Clone, Serialize)]
pub struct Step {
    pub server_cpus: CpuList,
    pub generator_cpus: CpuList,
    /// Connections in all. Each thread has as many to each core, and the ingress gets the same number.
    pub connections: usize,
    /// Whether the generator runs on a CPU of the servers.
    #[serde(skip)]
    pub shares_cpus: bool,
    /// Whether a CPU of the servers is on one physical core with another CPU in use.
    #[serde(skip)]
    pub has_hyperthreads: bool,
}

impl Step {
    /// Number of cores, or of processes of the peer.
    pub fn cores(&self) -> usize {
        self.server_cpus.0.len()
    }
}

/// The CPUs that this process may use, each with the first CPU of its physical core.
pub struct Cpus(BTreeMap<usize, usize>);

impl Cpus {
    /// Reads /proc and /sys.
    pub fn read() -> Result<Cpus, String> {
        let list = |file: &str| {
            fs::read_to_string(format!("/sys/devices/system/cpu/{file}")).ok()?.parse::<CpuList>().ok()
        };
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")?.parse().ok());
        let CpuList(mut cpus) = allowed.ok_or("cannot read the allowed CPUs from /proc/self/status")?;
        if let Some(online) = list("online") {
            cpus.retain(|cpu| online.0.contains(cpu));
        }
        let core = |cpu| list(&format!("cpu{cpu}/topology/thread_siblings_list")).map_or(cpu, |all| all.0[0]);
        Ok(Cpus(cpus.into_iter().map(|cpu| (cpu, core(cpu))).collect()))
    }

    /// Number of CPUs.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The steps that `options` ask for, the smallest first.
    pub fn steps(&self, options: &Options) -> Result<Vec<Step>, String> {
        let is_local = options.via.is_none();
        let named = options.server_cpus.iter().chain(options.generator_cpus.iter().filter(|_| is_local));
        if let Some(cpu) = named.flat_map(|list| &list.0).find(|cpu| !self.0.contains_key(cpu)) {
            return Err(format!(
                "cannot run on CPU {cpu}, only on {} (see taskset)",
                CpuList(self.those(|_| true))
            ));
        }
        let all = options.server_cpus.clone().map_or_else(|| self.for_servers(options), |list| list.0);
        let mut counts: BTreeSet<usize> = options.cores.iter().copied().collect();
        if counts.is_empty() {
            counts.extend((1..=all.len()).filter(|cores| cores.is_power_of_two() || *cores == all.len()));
        }
        let step = |cores: usize| {
            let too_few = || format!("{cores} cores need as many --server-cpus, not {}", all.len());
            let servers = all.get(..cores).ok_or_else(too_few)?;
            let generator =
                options.generator_cpus.clone().unwrap_or_else(|| CpuList(self.others(&all, servers)));
            let here = if is_local { &generator.0[..] } else { &[] };
            Ok(Step {
                connections: cores * options.connections.next_multiple_of(generator.0.len()),
                shares_cpus: here.iter().any(|cpu| servers.contains(cpu)),
                has_hyperthreads: servers.iter().chain(here).any(|cpu| self.has_twin(*cpu, servers)),
                server_cpus: CpuList(servers.to_vec()),
                generator_cpus: generator,
            })
        };
        counts.into_iter().map(step).collect()
    }

    /// One CPU of each physical core that the generator leaves.
    fn for_servers(&self, options: &Options) -> Vec<usize> {
        let mut cpus = match &options.generator_cpus {
            Some(taken) if options.via.is_none() => self.others(&taken.0, &taken.0),
            _ => self.those(|_| true),
        };
        let mut seen = BTreeSet::new();
        cpus.retain(|cpu| seen.insert(self.0[cpu]));
        if options.generator_cpus.is_none() {
            cpus.truncate((cpus.len() / 2).max(1));
        }
        cpus
    }

    /// The CPUs that disturb those `reserved` the least, or failing that, the part of them that is `in_use`.
    fn others(&self, reserved: &[usize], in_use: &[usize]) -> Vec<usize> {
        let choices = [
            self.those(|cpu| !reserved.contains(&cpu) && !self.has_twin(cpu, reserved)),
            self.those(|cpu| !reserved.contains(&cpu)),
            self.those(|cpu| !in_use.contains(&cpu)),
        ];
        choices.into_iter().find(|cpus| !cpus.is_empty()).unwrap_or_else(|| in_use.to_vec())
    }

    /// Whether another hyperthread of the physical core of `cpu` is `among` these.
    fn has_twin(&self, cpu: usize, among: &[usize]) -> bool {
        among.iter().any(|other| *other != cpu && self.0[other] == self.0[&cpu])
    }

    fn those(&self, mut wanted: impl FnMut(usize) -> bool) -> Vec<usize> {
        self.0.keys().copied().filter(|cpu| wanted(*cpu)).collect()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Task};

    /// The steps on a machine with so many CPUs and physical cores.
    fn steps(cpus: usize, physical: usize, line: &str) -> Result<Vec<String>, String> {
        let cli =
            Cli::try_parse_from(format!("x scale {line}").split_whitespace()).map_err(|e| e.to_string())?;
        let Some(Task::Scale(options)) = cli.task else { panic!("{line}") };
        let steps = Cpus((0..cpus).map(|cpu| (cpu, cpu % physical)).collect()).steps(&options)?;
        let text = |s: &Step| {
            let marks = " shared".repeat(s.shares_cpus.into()) + &" twins".repeat(s.has_hyperthreads.into());
            format!("{} | {} | {}{marks}", s.server_cpus, s.generator_cpus, s.connections)
        };
        Ok(steps.iter().map(text).collect())
    }

    #[test]
    fn large_and_small_machines_are_divided() {
        for (line, count, last) in [
            ("", 6, "0-31 | 32-63,96-127 | 2048"),
            ("--generator-cpus 0-15", 7, "16-63 | 0-15 | 3072"),
            ("--server-cpus 0-63 --cores 64,8", 2, "0-63 | 64-127 | 4096 twins"),
            ("--via ssh --bind ::1 --generator-cpus 0-199", 7, "0-63 | 0-199 | 12800"),
        ] {
            let steps = steps(128, 64, line).unwrap();
            assert_eq!((steps.len(), &steps[steps.len() - 1][..]), (count, last), "{line}");
        }
        assert_eq!(steps(2, 2, "--server-cpus 0,1").unwrap(), ["0 | 1 | 50", "0-1 | 0-1 | 100 shared"]);
        assert_eq!(steps(1, 1, "").unwrap(), ["0 | 0 | 50 shared"]);
    }

    #[test]
    fn mistakes_are_named() {
        for (line, expected) in [
            ("--server-cpus 3-1", "0-3,8"),
            ("--server-cpus 0-2,1", "CPU 1 is listed twice"),
            ("--generator-cpus 4", "only on 0-3"),
            ("--cores 3", "--server-cpus, not 2"),
            ("--via ssh --generator-cpus 0", "--bind"),
        ] {
            assert!(steps(4, 4, line).unwrap_err().contains(expected), "{line}");
        }
    }
}
