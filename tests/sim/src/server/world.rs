//! What the tasks of a run share: the machines, the books and the history.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use kernel::Host;

use super::books::{Books, Stamp};
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::group::Group;
use super::history::{Handover, History};
use super::machine::Machine;
use super::setup::Setup;

/// The state of a run. No task keeps a part of it borrowed while it waits.
pub struct World {
    pub setup: Setup,
    /// The machines of the setup, and then a spare one that starts from a copy of their files.
    pub machines: Vec<Machine>,
    /// The machine of the clients and the operator.
    pub clients: Host,
    pub books: RefCell<Books>,
    pub history: RefCell<History>,
    pub group: Group,
    /// The core that the clients last found to own each slot.
    pub routes: RefCell<BTreeMap<u16, Node>>,
    /// The operator is moving a slot key by key, or changing the number of cores. These are done one at a time.
    pub is_resharding: Cell<bool>,
    /// How often the operator has sent CLUSTER SETSLOT IMPORTING.
    pub imports: Cell<usize>,
    /// The machine that the clients write to, if the others are followers.
    pub master: Cell<usize>,
    /// The operator is changing the master. That is done one at a time as well.
    pub is_handing_over: Cell<bool>,
    /// How many orders the operator has sent.
    pub orders: Cell<usize>,
    ticks: Cell<u64>,
}

impl World {
    /// Creates the machines. The world lasts as long as the run, so that tasks can simply refer to it.
    pub fn new(setup: Setup) -> &'static World {
        Box::leak(Box::new(World {
            machines: (0..=setup.machines).map(|index| Machine::new(&setup, index)).collect(),
            clients: Host::new("clients", Ipv4Addr::new(10, 0, 1, 1)),
            books: RefCell::new(Books::draw(&setup)),
            history: RefCell::default(),
            group: Group::default(),
            routes: RefCell::default(),
            is_resharding: Cell::new(false),
            imports: Cell::new(0),
            master: Cell::new(0),
            is_handing_over: Cell::new(false),
            orders: Cell::new(0),
            ticks: Cell::new(0),
            setup,
        }))
    }

    /// The present moment. It is later than all that were returned before.
    pub fn stamp(&self) -> Stamp {
        self.ticks.set(self.ticks.get() + 1);
        Stamp { tick: self.ticks.get(), time: kernel::now() }
    }

    pub fn cores_of(&self, machine: usize) -> Vec<Node> {
        (0..self.machines[machine].cores.get()).map(|core| Node::core(machine, core)).collect()
    }

    /// The cores of all machines but the spare one.
    pub fn cores(&self) -> Vec<Node> {
        (0..self.setup.machines).flat_map(|machine| self.cores_of(machine)).collect()
    }

    /// The cores that form a cluster with those of a machine.
    pub fn cluster_of(&self, machine: usize) -> Vec<Node> {
        if self.setup.has_followers() { self.cores_of(machine) } else { self.cores() }
    }

    /// The machine that takes the writes which a step would send to `machine`.
    pub fn writable(&self, machine: usize) -> usize {
        if self.setup.has_followers() { self.master.get() } else { machine }
    }

    /// The machines that follow the master, directly or in a chain.
    pub fn followers(&self) -> Vec<usize> {
        (0..self.setup.machines).filter(|machine| self.writable(*machine) != *machine).collect()
    }

    /// Whether a machine has been a master ever since a request was sent.
    pub fn is_master_since(&self, machine: usize, sent: Stamp) -> bool {
        let is_later = |handover: &Handover| handover.over.is_some_and(|over| over.tick > sent.tick);
        let is_master = self.writable(machine) == machine && self.machines[machine].follows.get().is_none();
        is_master && !self.history.borrow().handovers.iter().any(is_later)
    }

    /// The ingress or a core of a machine.
    pub fn some_port(&self, machine: usize, dice: &mut Dice) -> Node {
        if dice.chance(40) { Node::ingress(machine) } else { dice.pick(&self.cores_of(machine)) }
    }

    /// Sends a command on a new connection. Returns `None` if no reply comes.
    pub async fn ask(&'static self, node: Node, command: impl Into<Command>) -> Option<Value> {
        Connection::open(self, node, 0).await?.call(command).await
    }

    /// The same for an order of the operator, which the report of a failure shows.
    pub async fn order(&'static self, node: Node, command: impl Into<Command>) -> Option<Value> {
        let command = command.into();
        let reply = self.begin_order(node, &command).await?.call(command.clone()).await?;
        if reply.error().is_some() {
            kernel::note(format_args!("{node} refuses {command}: {reply}"));
        }
        Some(reply)
    }

    /// Notes an order, and returns the connection on which it is to be sent.
    pub async fn begin_order(&'static self, node: Node, command: &Command) -> Option<Connection> {
        self.orders.set(self.orders.get() + 1);
        let connection = Connection::open(self, node, 0).await?;
        kernel::note(format_args!("to {node}: {command}"));
        Some(connection)
    }
}
