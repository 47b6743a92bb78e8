//! The switches of the processes, driven as the server's bus thread drives them.

use std::rc::Rc;

use base::NodeId;
use cluster::trunk::{Action, Notice, Order, Switch};
use cluster::{LinkId, ProcessId};

use crate::network::{ConnId, End, Socket};
use crate::world::{Event, World};

pub(crate) struct SimSwitch {
    switch: Switch,
    cores: Vec<usize>,
    is_stopped: bool,
    /// When it runs next, in virtual ms.
    run_at: u64,
}

impl World {
    /// Lets node `i`, which has just started, use the switch of its process. The first core creates that.
    pub(crate) fn attach_to_switch(&mut self, i: usize, members: &[NodeId]) {
        let cores = self.cores_of(self.nodes[i].process);
        let (life, node) = (self.nodes[cores[0]].life, &mut self.nodes[i]);
        let has_switch = self.options.trunks && !node.config.standard_elections;
        let Some(brain) = node.cluster.as_mut().filter(|_| has_switch) else { return };
        let process = ProcessId(((node.process as u128) << 32 | u128::from(life)).to_be_bytes());
        brain.use_trunks(cores.partition_point(|core| *core < i) as u16);
        if cores.len() > 1 {
            brain.set_process(process);
        }
        self.switches.entry(node.process).or_insert_with(|| {
            let switch = Switch::new(process, members.to_vec(), brain.switch_settings());
            SimSwitch { switch, cores, is_stopped: false, run_at: u64::MAX }
        });
    }

    /// Whether some cores behind the switch of node `i` have yet to start.
    pub(crate) fn is_starting(&self, i: usize) -> bool {
        let own = self.switches.get(&self.nodes[i].process);
        own.is_some_and(|own| own.cores.iter().any(|core| self.nodes[*core].cluster.is_none()))
    }

    pub(crate) fn stop_switch(&mut self, process: usize, is_stopped: bool) {
        let Some(own) = self.switches.get_mut(&process) else { return };
        own.is_stopped = is_stopped;
        let first = own.cores[0];
        self.run_switch_at(first, self.now);
    }

    /// Whether the thread that serves `end` does not run.
    pub(crate) fn is_stopped(&self, end: End) -> bool {
        let node = &self.nodes[end.node];
        match end.link {
            Some(Socket::Trunk(_)) => self.switches.get(&node.process).is_some_and(|own| own.is_stopped),
            _ => node.stopped,
        }
    }

    /// Calls the switch of the process of node `i`. It acts after the other events of this moment.
    pub(crate) fn with_switch(&mut self, i: usize, call: impl FnOnce(&mut Switch, u64)) {
        if let Some(own) = self.switches.get_mut(&self.nodes[i].process) {
            call(&mut own.switch, self.nodes[i].clock(self.now));
            self.run_switch_at(i, self.now);
        }
    }

    fn run_switch_at(&mut self, i: usize, at: u64) {
        if let Some(own) = self.switches.get_mut(&self.nodes[i].process).filter(|own| at < own.run_at) {
            own.run_at = at;
            self.push(at, Event::Switch(i));
        }
    }

    pub(crate) fn order(&mut self, i: usize, order: Order) {
        let Some(own) = self.switches.get(&self.nodes[i].process) else { return };
        let core = own.cores.partition_point(|core| *core < i) as u16;
        if let Order::Send(_, packet) = &order {
            self.checks.sent(packet);
        }
        self.with_switch(i, |switch, now| switch.handle_order(core, order, now));
    }

    /// Gives a connection on which node `i` has got the knock to its switch. False if the node keeps it.
    pub(crate) fn hand_over(&mut self, id: ConnId, i: usize, link: LinkId) -> bool {
        let Some(own) = self.switches.get_mut(&self.nodes[i].process) else { return false };
        if !self.nodes[i].cluster.as_mut().is_some_and(|brain| brain.release_link(link)) {
            return false;
        }
        let conn = self.net.conns.get_mut(&id).expect("it has just carried data");
        let [peer, local] =
            conn.ends.map(|end| self.nodes[end.node].config.announce_ip.as_deref().unwrap_or(""));
        let socket = Socket::Trunk(own.switch.accepted(peer, local, self.nodes[i].clock(self.now)));
        let first = own.cores[0];
        conn.ends[1] = End { node: first, life: self.nodes[first].life, link: Some(socket), open: true };
        self.nodes[i].links.remove(&Socket::Link(link));
        self.nodes[first].links.insert(socket, (id, 1));
        self.run_switch_at(i, self.now);
        true
    }

    pub(crate) fn run_switch(&mut self, i: usize) {
        let process = self.nodes[i].process;
        let Some(own) = self.switches.get_mut(&process).filter(|own| own.run_at == self.now) else { return };
        own.run_at = u64::MAX;
        if own.is_stopped {
            return;
        }
        let (switch, cores) = (&mut own.switch, own.cores.clone());
        switch.tick(self.nodes[i].clock(self.now));
        let (actions, mut sends) = (Vec::from_iter(std::iter::from_fn(|| switch.poll_action())), Vec::new());
        for id in switch.senders() {
            sends.extend(std::iter::from_fn(|| Some((id, switch.take_output(id)?))));
        }
        let due = switch.next_deadline();
        if due != u64::MAX {
            self.run_switch_at(i, self.nodes[i].world_time(due).max(self.now + 1));
        }
        for action in actions {
            match action {
                Action::Connect(id, to) => self.connect(cores[0], Socket::Trunk(id), &to.ip, to.port),
                Action::Close(id) => self.close(cores[0], Socket::Trunk(id)),
                Action::Tell(to, notice) => {
                    self.tell(to.iter().map(|core| cores[usize::from(*core)]), notice)
                }
                Action::Log(level, text) => {
                    assert!(level != cluster::Level::Warning, "process {process}: {text}");
                    self.trace(|_| format!("process {process}: {text}"));
                }
                Action::Deliver(..) | Action::Serve(..) | Action::Answer(..) => {}
            }
        }
        sends.into_iter().for_each(|(id, bytes)| self.send(cores[0], Socket::Trunk(id), bytes.into()));
    }

    fn tell(&mut self, nodes: impl Iterator<Item = usize>, notice: Notice) {
        let notice = Rc::new(notice);
        for i in nodes {
            if notice.is_urgent() && !self.nodes[i].notices.last().is_some_and(|last| last.is_urgent()) {
                self.push(self.now, Event::Notices(i));
            }
            self.nodes[i].notices.push(notice.clone());
        }
    }

    pub(crate) fn take_notices(&mut self, i: usize) -> Option<usize> {
        if !self.nodes[i].runs() || self.nodes[i].notices.is_empty() {
            return None;
        }
        let notices = std::mem::take(&mut self.nodes[i].notices);
        self.with(i, |brain, now| brain.handle_notices(notices.iter().map(Rc::as_ref), now));
        Some(i)
    }
}
