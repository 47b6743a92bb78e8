//! What tests ask a server about its state: fields of INFO, node IDs, the progress of a migration.

use std::str::FromStr;

use crate::{Client, Process, Value, wait_until};

impl Client {
    /// Connects to a local port, and waits until the cluster state is ok there and the data is loaded.
    pub fn connect_when_ok(port: u16) -> Client {
        let mut client = Client::connect(port);
        wait_until("the cluster serves", || client.line("CLUSTER INFO").text().contains("cluster_state:ok"));
        wait_until("it has loaded", || !client.line("INFO persistence").text().contains("\nloading:1"));
        client
    }

    fn find_info(&mut self, section: &str, field: &str) -> Option<String> {
        let text = self.line(&format!("INFO {section}")).text();
        text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).map(str::to_owned)
    }

    /// A field in this section of INFO. It must exist.
    pub fn info_in(&mut self, section: &str, field: &str) -> String {
        self.find_info(section, field).unwrap_or_else(|| panic!("INFO {section} has no {field}"))
    }

    /// A field in the default sections of INFO. It must exist.
    pub fn info(&mut self, field: &str) -> String {
        self.info_in("", field)
    }

    /// Like [`Client::info`], for a number.
    pub fn info_number<T: FromStr>(&mut self, field: &str) -> T {
        let text = self.info(field);
        text.parse().unwrap_or_else(|_| panic!("{field} is not a number: {text}"))
    }

    /// Waits until exactly `count` clients are blocked.
    pub fn wait_for_blocked(&mut self, count: usize) {
        wait_until("the clients are blocked", || self.info_number::<usize>("blocked_clients") == count);
    }

    /// The state of the newest slot migration; empty if there is none.
    pub fn last_migration_state(&mut self) -> String {
        let Value::Array(jobs) = self.line("CLUSTER GETSLOTMIGRATIONS") else { panic!("a list") };
        let Some(Value::Array(fields)) = jobs.first() else { return String::new() };
        fields.iter().skip_while(|field| field.text() != "state").nth(1).expect("a state").text()
    }
}

impl Process {
    /// Connects to its first port, and waits until the cluster state is ok there.
    pub fn connect_when_ok(&self) -> Client {
        Client::connect_when_ok(self.port)
    }

    /// A field in the default sections of INFO, on a new connection. It is empty if the server does not have it now,
    /// so a test can wait for a field that comes with a role.
    pub fn info(&self, field: &str) -> String {
        Client::connect(self.port).find_info("", field).unwrap_or_default()
    }

    /// The node IDs of its first `cores` cores.
    pub fn node_ids(&self, cores: u16) -> Vec<String> {
        (0..cores).map(|core| Client::connect(self.port + core).line("CLUSTER MYID").text()).collect()
    }
}
