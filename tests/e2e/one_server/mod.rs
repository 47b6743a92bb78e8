//! The ingress as one server: atomic over all cores, with databases, and with a way in from a standalone server.
//! `tests/model` compares the replies of single clients; here are several clients, files, replicas and moving slots.

mod acknowledgements;
mod aggregation;
mod blocking;
mod buffers;
mod caching;
mod client_moves;
mod databases;
mod delegated_replies;
mod health;
mod import;
mod introspection;
mod log_order;
mod migrate;
mod moved_memory;
mod open_slots;
mod order;
mod permissions;
mod reconnection;
mod replica_cores;
mod replicas;
mod roles;
mod script_messages;
mod scripts;
mod search;
mod stream;
mod tagged_scripts;
mod transfers;
mod undeclared_keys;
mod unix_socket;
mod waits;
mod without_lock;

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

/// A process with an ingress. With two cores or three, `b` is a key of the first and `a` of the last.
pub struct Server {
    pub process: Process,
    pub ingress: u16,
    cores: u16,
}

impl Server {
    pub fn start(cores: u16, more: &[&str]) -> Server {
        Server::start_with(ringmaster, cores, more)
    }

    /// The same, with a function that starts the process.
    pub fn start_with(launch: fn(u16, &[&str]) -> Process, cores: u16, more: &[&str]) -> Server {
        let ingress = free_ports(1);
        let args = [
            "--bootstrap",
            "yes",
            "--enable-debug-command",
            "yes",
            "--repl-diskless-sync-delay",
            "0",
            // Tests choose the core of a client, to have its requests forwarded.
            "--ingress-move-clients",
            "no",
            "--ingress-port",
            &ingress.to_string(),
        ];
        let server = Server { process: launch(cores, &[&args, more].concat()), ingress, cores };
        server.wait_until_ready();
        server
    }

    pub fn wait_until_ready(&self) {
        for mut core in (0..self.cores).map(|core| self.core(core)) {
            wait_until("the core serves", || {
                core.info("loading") == "0" && core.line("CLUSTER INFO").text().contains("cluster_state:ok")
            });
        }
    }

    pub fn crash_and_restart(&mut self, more: &[&str]) {
        self.process.kill();
        self.process.restart(more).unwrap();
        self.wait_until_ready();
    }

    pub fn client(&self) -> Client {
        Client::connect(self.ingress)
    }

    /// A client of the ingress that `core` has accepted. Its ID tells.
    pub fn client_on(&self, core: u16) -> Client {
        loop {
            let mut client = self.client();
            if matches!(client.line("CLIENT ID"), Value::Integer(id) if (id - 1) % i64::from(self.cores) == i64::from(core))
            {
                return client;
            }
        }
    }

    /// A client of a core's own port.
    pub fn core(&self, core: u16) -> Client {
        Client::connect(self.process.port + core)
    }

    /// Stalls a core for so many `seconds`. Returns the client that gets a reply afterwards.
    pub fn stall(&self, core: u16, seconds: &str) -> Client {
        let mut client = self.core(core);
        send(&mut client, &format!("DEBUG LOG stalls;DEBUG SLEEP {seconds}"));
        wait_until("it stalls", || self.process.log().contains("LOG: stalls"));
        client
    }

    /// Moves the slot of `key` between two cores.
    pub fn move_slot(&self, key: &str, from: u16, to: u16) {
        let (slot, id) = (base::key_slot(key.as_bytes()), self.core(to).line("CLUSTER MYID").text());
        let (mut from, mut to) = (self.core(from), self.core(to));
        expect(&mut from, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"), "+OK");
        let has = |core: &mut Client| !core.call(&["TYPE", key]).text().starts_with("MOVED");
        wait_until("the slot has moved", || has(&mut to) && !has(&mut from));
    }
}

/// Sends commands, separated by `;`, at once. The reply to the last must begin with `wanted`.
#[track_caller]
pub fn expect(client: &mut Client, lines: &str, wanted: &str) {
    send(client, lines);
    let replies: Vec<String> = lines.split(';').map(|_| next(client)).collect();
    assert!(replies.last().unwrap().starts_with(wanted), "{lines}: {replies:?}, and not {wanted}");
}

/// Sends them as arrays, as clients do. Inline commands would not travel in batches.
pub fn send(client: &mut Client, lines: &str) {
    let words = |line: &str| resp::split_line(line.as_bytes()).expect("quotes are closed");
    let commands = lines.split([';', '\n']).map(words).filter(|words| !words.is_empty());
    client.send(&Vec::from_iter(commands.flat_map(|words| kit::encode(&words))));
}

/// The next reply, without quotes.
pub fn next(client: &mut Client) -> String {
    client.read().expect("the server answers").to_string().replace('"', "")
}
