//! The memory statistics of cores: memory is attributed to the core that holds it, even if another core allocated it.

use kit::{Client, Process, Value, free_ports, ringmaster, run, wait_until};

/// Number of repetitions for each kind of traffic.
const TIMES: usize = 400;
/// Number of keys, 1 KB each. Varying buffer sizes are less than 1 % of that.
const KEYS: usize = 20_000;
/// Length of long arguments, in bytes.
const LONG: usize = 10_000;

/// A process with two cores and some keys, and its other ports.
struct Cores {
    server: Process,
    ingress: u16,
    metrics: u16,
}

impl Cores {
    fn new() -> Cores {
        let (ingress, metrics) = (free_ports(1), free_ports(1));
        let ports = [ingress.to_string(), metrics.to_string()];
        let args =
            ["--bootstrap", "yes", "--save", "", "--ingress-port", &ports[0], "--metrics-port", &ports[1]];
        Cores { server: ringmaster(2, &args), ingress, metrics }
    }

    fn fill(&self) {
        let mut client = self.ingress();
        (0..KEYS).for_each(|i| drop(client.line(&format!("SET key:{i} {}", "x".repeat(1000)))));
    }

    fn ingress(&self) -> Client {
        Client::connect(self.ingress)
    }

    /// Connections to the ingress, enough that each core accepts some.
    fn clients(&self) -> Vec<Client> {
        (0..8).map(|_| self.ingress()).collect()
    }

    fn core(&self, core: u16) -> Client {
        Client::connect(self.server.port + core)
    }

    fn used(&self) -> [i64; 2] {
        [0, 1].map(|core| {
            let text = self.core(core).line("INFO memory").text();
            let used = text.lines().find_map(|line| line.strip_prefix("used_memory:"));
            used.and_then(|used| used.trim().parse().ok()).expect("INFO tells it")
        })
    }

    fn id(&self, core: u16) -> String {
        self.core(core).line("CLUSTER MYID").text()
    }

    /// Waits until the memory of each core is `before` plus `more`, with a tolerance of 1 %.
    fn expect(&self, what: &str, before: [i64; 2], more: [i64; 2]) {
        let mut used = [0; 2];
        let is_near = |core: usize, used: i64| {
            let wanted = before[core] + more[core];
            (used - wanted).abs() * 100 <= wanted
        };
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(10);
        while std::time::Instant::now() < deadline {
            used = self.used();
            if (0..2).all(|core| is_near(core, used[core])) {
                return;
            }
        }
        panic!("{what}: {before:?} bytes and {more:?} more became {used:?}");
    }
}

fn long() -> String {
    "x".repeat(LONG)
}

fn commands(cores: &Cores, times: usize) {
    for client in &mut cores.clients() {
        for i in 0..times / 4 {
            client.line(&format!("SET big:{} {}", i % 10, long()));
            client.line(&format!("GET big:{}", i % 10));
            client.line(&format!("MGET big:{} key:1 key:2 key:3", i % 10));
        }
        (0..10).for_each(|i| drop(client.line(&format!("DEL big:{i}"))));
    }
}

fn large_requests(cores: &Cores, times: usize) {
    for client in &mut cores.clients() {
        for i in 0..times / 50 {
            client.call(&["SET", "large", &"x".repeat(600_000 + i * 77_777)]);
        }
        client.line("DEL large");
    }
}

fn messages(cores: &Cores, times: usize) {
    let mut readers = cores.clients();
    readers.push(cores.core(0));
    readers.iter_mut().for_each(|reader| drop(reader.line("SUBSCRIBE news")));
    let mut writers = [cores.core(0), cores.core(1)];
    for i in 0..times {
        writers[i % 2].line(&format!("PUBLISH news {}", long()));
        readers.iter_mut().for_each(|reader| drop(reader.read()));
    }
}

fn events(cores: &Cores, times: usize) {
    let mut reader = cores.ingress();
    reader.line("CONFIG SET notify-keyspace-events KEA");
    reader.line("PSUBSCRIBE __keyspace*");
    let key = "k".repeat(LONG);
    for core in 0..2 {
        let mut writer = cores.core(core);
        let tag = ["b", "a"][usize::from(core)];
        for _ in 0..times / 2 {
            writer.line(&format!("SET {{{tag}}}{key} 1"));
            reader.read();
        }
        writer.line(&format!("DEL {{{tag}}}{key}"));
        reader.read();
    }
    cores.ingress().line("CONFIG SET notify-keyspace-events \"\"");
}

fn monitors(cores: &Cores, times: usize) {
    let mut monitor = cores.ingress();
    monitor.line("MONITOR");
    for core in 0..2 {
        let mut client = cores.core(core);
        for _ in 0..times / 2 {
            client.line(&format!("ECHO {}", long()));
            monitor.read();
        }
    }
}

fn tracking(cores: &Cores, times: usize) {
    for i in 0..times / 8 {
        for client in &mut cores.clients() {
            client.line("HELLO 3");
            client.line(&format!("CLIENT TRACKING ON BCAST PREFIX {i}{}", long()));
            client.line("CLIENT TRACKING OFF");
        }
    }
}

fn views(cores: &Cores, times: usize) {
    for client in &mut cores.clients() {
        for i in 0..times / 8 {
            let words =
                ["INFO everything", "CLIENT LIST", "SLOWLOG GET -1", "CLUSTER SLOT-STATS ORDERBY KEY-COUNT"];
            client.line(words[i % 4]);
        }
    }
}

fn dashboard(cores: &Cores, times: usize) {
    let ask = |page: &str| {
        let url = format!("http://127.0.0.1:{}{page}", cores.metrics);
        assert!(run("curl", &["-sf", &url]).status.success(), "{page}");
    };
    (0..times / 8).for_each(|_| ["/metrics", "/api/slots?by=keys", "/api/hotkeys"].into_iter().for_each(ask));
}

fn configuration(cores: &Cores, times: usize) {
    for client in &mut cores.clients() {
        (0..times / 8).for_each(|i| drop(client.line(&format!("CONFIG SET hz {}", 10 + i % 2))));
    }
}

fn names(cores: &Cores, times: usize) {
    cores.ingress().line("CONFIG SET slowlog-log-slower-than 0");
    for client in &mut cores.clients() {
        client.line(&format!("CLIENT SETNAME {}", long()));
        (0..times).for_each(|i| drop(client.line(&format!("GET key:{i}"))));
    }
    let mut client = cores.ingress();
    client.line("CONFIG SET slowlog-log-slower-than 10000");
    client.line("SLOWLOG RESET");
}

fn users(cores: &Cores, times: usize) {
    let mut clients = [cores.core(0), cores.core(1)];
    for i in 0..times {
        clients[i % 2].line(&format!("ACL SETUSER someone ~{}", long()));
        clients[(i + 1) % 2].line("ACL DELUSER someone");
    }
}

fn cluster_news(cores: &Cores, times: usize) {
    let mut clients = [cores.core(0), cores.core(1)];
    // One slot of each core that has no keys.
    let free = [0u16, 8192].map(|first| {
        let slot = (first..first + 8000).find(|slot| {
            clients[usize::from(first > 0)].line(&format!("CLUSTER COUNTKEYSINSLOT {slot}"))
                == Value::Integer(0)
        });
        slot.expect("there are more slots than keys")
    });
    for i in 0..times / 4 {
        let (client, slot) = (&mut clients[i % 2], free[i % 2]);
        client.line(&format!("CLUSTER DELSLOTS {slot}"));
        client.line(&format!("CLUSTER ADDSLOTS {slot}"));
    }
}

fn hot_keys(cores: &Cores, times: usize) {
    let mut client = cores.ingress();
    for _ in 0..times / 8 {
        client.line("HOTKEYS START METRICS 2 CPU NET");
        client.line(&format!("GET {}", long()));
        client.line("HOTKEYS GET");
        client.line("HOTKEYS STOP");
        client.line("HOTKEYS RESET");
    }
}

/// Memory that one core allocates and another frees must be subtracted from the first. Otherwise keys are evicted and
/// writes refused although there is room.
#[test]
fn what_cores_send_each_other_takes_its_memory_along() {
    let cores = Cores::new();
    cores.fill();
    type Traffic = fn(&Cores, usize);
    let kinds: [(&str, Traffic); 13] = [
        ("large requests", large_requests),
        ("commands", commands),
        ("messages", messages),
        ("events", events),
        ("monitors", monitors),
        ("tracking", tracking),
        ("views", views),
        ("dashboard", dashboard),
        ("configuration", configuration),
        ("names", names),
        ("users", users),
        ("cluster news", cluster_news),
        ("hot keys", hot_keys),
    ];
    for (kind, traffic) in kinds {
        // Let the buffers grow to their final size first.
        traffic(&cores, TIMES / 8);
        let before = cores.used();
        traffic(&cores, TIMES);
        cores.expect(kind, before, [0, 0]);
    }
}

/// When slots move to another core and back, the memory of their keys is attributed accordingly.
#[test]
fn slots_take_their_memory_along() {
    let cores = Cores::new();
    // A busy machine would add entries to the slow log.
    assert_eq!(cores.ingress().line("CONFIG SET slowlog-log-slower-than -1").text(), "OK");
    let all_is_freed =
        |core: u16| cores.core(core).line("INFO memory").text().contains("lazyfree_pending_objects:0");
    let load = || {
        cores.fill();
        let mut client = cores.ingress();
        for i in 0..1000 {
            client.line(&format!("RPUSH list:{i} {}", "element ".repeat(50)));
            client.line(&format!("HSET hash:{i} {}", "field value ".repeat(20)));
            client.line(&format!("SET text:{i} {}", "x".repeat(5000)));
        }
    };
    // Some buffers stay where they once were needed.
    load();
    cores.ingress().line("FLUSHALL");
    wait_until("all is freed", || all_is_freed(0) && all_is_freed(1));
    let start = cores.used();
    load();
    let before = cores.used();
    let keys = cores.ingress().line("DBSIZE");
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8191 NODE {}", cores.id(1));
    assert_eq!(cores.core(0).line(&line), Value::ok());
    wait_until("the slots are there", || cores.core(1).line("DBSIZE") == keys);
    let [first, second] = cores.used();
    assert!(first < before[0] / 2, "{before:?} became {first} and {second}");
    // After all keys are deleted, both cores must use as much memory as at the start.
    cores.core(1).line("FLUSHALL");
    wait_until("all is freed", || all_is_freed(1));
    // The first core frees the places of its slots a moment later.
    wait_until("the cores use as much as at the start", || {
        let empty = cores.used();
        (0..2).all(|core| (empty[core] - start[core]).abs() < before[core] / 100)
    });
}
