//! A core for unit tests. It has no thread, no ring and no sockets: requests are passed in, and replies taken out.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{fs, mem};

use cluster::Random;
use config::Config;
use resp::Reply;
use runtime::clock;

use crate::client::reply_queue::to_bytes;
use crate::core::{Core, Shared};
use crate::mesh::connect_cores;
use crate::process::listeners::ListenerKind;
use crate::process::{Process, settings};

impl Core {
    /// The only core of a process with the default configuration. It serves all slots.
    pub fn for_test() -> Core {
        Core::for_test_with(|_| ())
    }

    /// The same with a changed configuration.
    pub fn for_test_with(change: impl FnOnce(&mut Config)) -> Core {
        Core::siblings_for_test(1, change).remove(0)
    }

    /// The cores of a process, which share the slots. The test has to pass their messages on.
    pub fn siblings_for_test(cores: usize, change: impl FnOnce(&mut Config)) -> Vec<Core> {
        let mut config = Config::default();
        change(&mut config);
        let process = Arc::new(Process::for_test(config.clone(), cores));
        let shared = Arc::new(Shared::new(&config, cores));
        let node = |(i, location)| ("127.0.0.1".to_owned(), settings::cluster_config(&config, i, location));
        let nodes = process.cores().iter().enumerate().map(node).collect();
        let clusters = cluster::bootstrap(nodes, &mut Random::from_number(1), clock::unix_ms());
        let ids = Vec::from_iter(clusters.iter().map(|cluster| cluster.my_id()));
        let core = |(index, (mut cluster, mesh)): (u16, (cluster::Cluster, _))| {
            cluster.set_siblings(ids.iter().copied(), clock::unix_ms());
            cluster.tick(clock::unix_ms());
            // They would write `nodes.conf` and open links.
            while cluster.poll_effect().is_some() {}
            Core::new(index, process.clone(), shared.clone(), config.clone(), ids.clone(), cluster, mesh)
        };
        (0..).zip(clusters.into_iter().zip(connect_cores(cores))).map(core).collect()
    }

    /// Adds a client on the port of the core, and returns its index.
    pub fn connect(&mut self) -> u32 {
        self.connect_to(ListenerKind::Node)
    }

    /// Adds a client on this kind of port, and returns its index.
    pub fn connect_to(&mut self, listener: ListenerKind) -> u32 {
        self.clients.add_for_test(&self.env, &self.access, listener)
    }

    /// Lets `client` send one request, whose words are separated by spaces. Returns what it can read then.
    pub fn request(&mut self, client: u32, line: &str) -> String {
        self.request_words(client, &Vec::from_iter(line.split(' ')))
    }

    /// The same for words that may contain spaces.
    pub fn request_words(&mut self, client: u32, words: &[&str]) -> String {
        let mut request = Reply::default();
        request.array(words.len());
        words.iter().for_each(|word| request.bulk(word.as_bytes()));
        let mut taken = self.clients.take_at(client).expect("the client is connected");
        self.receive(&mut taken, &to_bytes(&request));
        self.clients.put(taken);
        self.serve_blocked();
        self.resume_clients();
        self.output(client)
    }

    /// Takes the replies and messages for `client`. Their lines are joined by spaces: `*2 $1 a :1`.
    pub fn output(&mut self, client: u32) -> String {
        let ready = self.clients.get_mut(client).expect("the client is connected").ready_mut();
        let output = mem::replace(ready, Reply::new(ready.proto));
        String::from_utf8_lossy(&to_bytes(&output)).trim_end().replace("\r\n", " ")
    }
}

/// A folder that is removed at the end of the test.
pub struct TestFolder(pub PathBuf);

impl TestFolder {
    pub fn new() -> TestFolder {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("ringmaster-unit-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).expect("the folder for temporary files is writable");
        TestFolder(path)
    }
}

impl Drop for TestFolder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
