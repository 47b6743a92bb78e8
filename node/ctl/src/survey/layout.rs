//! Deployments in which processes replicate as a whole: a replicated group, and replicas of an ingress.
//!
//! Each of these processes is a cluster of its own. A survey shows them as one, in which only the master has slots.

use std::collections::BTreeSet;
use std::time::Duration;

use base::Slot;
use client::{Admin, Login, Value};

use super::{Address, Info, Line, Node, Session, Survey, in_parallel};
use crate::Result;

/// Each Sentinel subscribes to this channel, and publishes its address there every two seconds.
const HELLO: &str = "__sentinel__:hello";
const HELLO_LIMIT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    Single,
    /// A process and the replicas of its ingress, with or without Sentinels.
    Sentinel,
    Replicated,
    Sharded,
}

impl Layout {
    /// Whether a process has one role for all its cores.
    pub fn is_by_process(self) -> bool {
        matches!(self, Layout::Sentinel | Layout::Replicated)
    }

    pub fn name(self) -> &'static str {
        ["single", "sentinel", "replicated", "sharded"][self as usize]
    }
}

/// Who replicates with an ingress or with a standalone server.
#[derive(Default)]
pub struct Links {
    pub master: Option<Address>,
    pub replicas: Vec<Address>,
    pub has_sentinels: bool,
    /// It has none, but has had some within `repl-backlog-ttl`.
    pub has_lost_replicas: bool,
}

impl Links {
    pub fn exist(&self) -> bool {
        self.master.is_some() || !self.replicas.is_empty() || self.has_sentinels || self.has_lost_replicas
    }
}

fn address_in(fields: &Info, host: &str, port: &str) -> Address {
    Address { host: fields.text(host).to_owned(), port: fields.number(port) as u16 }
}

/// Stands for a whole process.
fn stand_in(address: &Address, answer: Result<Info>) -> Vec<Node> {
    let line = Line {
        id: address.to_string(),
        address: address.clone(),
        slots: Slot::all().collect(),
        ..Line::default()
    };
    vec![Node {
        line,
        silence: answer.as_ref().err().cloned(),
        info: answer.unwrap_or_default(),
        ..Node::default()
    }]
}

fn as_one(mut processes: Vec<Vec<Node>>, master: Option<usize>, layout: Layout) -> Survey {
    let id = master.map(|master| processes[master][0].line.id.clone()).unwrap_or_default();
    for (_, process) in processes.iter_mut().enumerate().filter(|(index, _)| Some(*index) != master) {
        for node in process {
            node.line.master = (node.member.text("role") != "witness").then(|| id.clone());
            (node.line.slots, node.view) = Default::default();
        }
    }
    Survey { layout, ..Survey::new(processes.concat()) }
}

impl Session {
    /// Asks all members of the group of `entry`.
    pub(super) fn survey_group(&self, entry: &Node) -> Survey {
        let ask_members = |source: &Node| {
            in_parallel(&source.info.records("group_member"), |member| {
                let address = match member.text("id") == source.info.text("group_myid") {
                    true => source.line.address.clone(),
                    false => Address {
                        host: member.text("ip").to_owned(),
                        port: self.port_shift.wrapping_add(member.number("core_port") as u16),
                    },
                };
                let mut cores = match self.cores_at(&address) {
                    Ok(cores) if cores[0].info.text("group_myid") == member.text("id") => cores,
                    Ok(_) => stand_in(&address, Err(format!("another server is at {address} now"))),
                    Err(why) => stand_in(&address, Err(why)),
                };
                cores.iter_mut().for_each(|core| core.member = member.clone());
                cores
            })
        };
        let master_in = |members: &[Vec<Node>]| {
            let claims = |at: &usize| match &members[*at][0] {
                node if node.answers() => node.info.text("group_role") == "master",
                node => node.member.text("role") == "master",
            };
            (0..members.len()).filter(claims).max_by_key(|at| members[*at][0].info.number("group_epoch"))
        };
        let mut members = ask_members(entry);
        // Only the master knows for sure who is a member, and who is in sync.
        if let Some(master) = master_in(&members).map(|at| &members[at][0])
            && master.answers()
            && !master.is_beside(entry)
        {
            members = ask_members(master);
        }
        let master = master_in(&members);
        let is_listed =
            members.iter().any(|cores| cores[0].member.text("id") == entry.info.text("group_myid"));
        Survey {
            outsider: (!is_listed).then(|| entry.line.address.clone()),
            ..as_one(members, master, Layout::Replicated)
        }
    }

    /// The ingress of the process with this `core` and `info`, for the protocol of this session.
    pub fn ingress_of(&self, core: &Address, info: &Info) -> Option<Address> {
        let tls_port = || self.setting(core, "ingress-tls-port")?.parse().ok().filter(|port| *port != 0);
        let port = self.login.tls.as_ref().and_then(|_| tls_port());
        let port = port.unwrap_or(info.number("ringmaster_ingress_port") as u16);
        (port != 0).then(|| Address { port, ..core.clone() })
    }

    /// The ingress of the process that has all slots, if there is one. It is one server with all databases.
    pub fn whole_ingress(&self, survey: &Survey) -> Option<Address> {
        let first = survey.owners().next()?;
        let is_whole = survey.owners().all(|node| node.is_beside(first));
        is_whole.then(|| self.ingress_of(&first.line.address, &first.info))?
    }

    /// Those of the process that has all slots. The members of its group do not count.
    pub fn links(&self, survey: &Survey) -> Result<Links> {
        let Some(ingress) = self.whole_ingress(survey) else { return Ok(Links::default()) };
        let mut links = self.links_at(&ingress, &survey.nodes)?;
        if survey.layout == Layout::Replicated {
            // A member may connect from another address than it announces, so only a surplus is certain.
            let members = survey.first_cores().iter().filter(|node| node.line.master.is_some()).count();
            let has_others = links.replicas.len() > members;
            let is_member = |it: &Address| {
                survey.nodes.iter().any(|node| {
                    ["port", "tls_port"].iter().any(|port| address_in(&node.member, "ip", port) == *it)
                })
            };
            links.replicas.retain(|replica| has_others && !is_member(replica));
            (links.master, links.has_lost_replicas) = (None, false);
        }
        Ok(links)
    }

    fn links_at(&self, server: &Address, cores: &[Node]) -> Result<Links> {
        let info = Info::parse(&self.call(server, &["INFO", "replication", "commandstats"])?.text());
        let has_sentinels = self.subscribers(server, HELLO).is_ok_and(|count| count > 0);
        // An ingress without a stream of its own shows the replicas of its cores.
        if cores.iter().any(|core| core.info.text("master_replid") == info.text("master_replid")) {
            return Ok(Links { has_sentinels, ..Links::default() });
        }
        // A backup has no port, and uses SYNC.
        let replicas = info.records("slave").into_iter().map(|it| address_in(&it, "ip", "port"));
        let replicas = Vec::from_iter(replicas.filter(|it| it.port != 0));
        let master = (info.text("role") == "slave").then(|| address_in(&info, "master_host", "master_port"));
        let has_had = info.number("repl_backlog_active") > 0 && !info.text("cmdstat_psync").is_empty();
        Ok(Links {
            has_lost_replicas: has_had && replicas.is_empty() && master.is_none(),
            master,
            replicas,
            has_sentinels,
        })
    }

    /// Like [`Session::survey`], with the master and the replicas of an ingress.
    pub fn deployment(&mut self) -> Result<Survey> {
        let survey = self.survey()?;
        let is_linked = survey.layout == Layout::Single && self.links(&survey).is_ok_and(|it| it.exist());
        let Some(ingress) = self.whole_ingress(&survey).filter(|_| is_linked) else { return Ok(survey) };
        let (mut unasked, mut seen) = (vec![(ingress.clone(), true)], BTreeSet::new());
        let (mut processes, mut master, mut has_sentinels) = (Vec::<Vec<Node>>::new(), 0, false);
        while let Some((address, is_upstream)) = unasked.pop() {
            if !seen.insert(address.clone()) {
                continue;
            }
            let cores = match self.call(&address, &["INFO"]).map(|reply| Info::parse(&reply.text())) {
                Ok(info) if info.number("ringmaster_port") > 0 => {
                    self.cores_at(&address).unwrap_or_else(|why| stand_in(&address, Err(why)))
                }
                answer => stand_in(&address, answer),
            };
            if cores[0].answers() {
                if processes.iter().any(|it| it[0].is_beside(&cores[0])) {
                    continue;
                }
                let links = self.links_at(&address, &[]).unwrap_or_default();
                has_sentinels |= links.has_sentinels;
                unasked.extend(links.replicas.into_iter().map(|replica| (replica, false)));
                unasked.extend(links.master.filter(|_| is_upstream).map(|master| (master, true)));
            }
            master = if is_upstream { processes.len() } else { master };
            processes.push(cores);
        }
        let lost = has_sentinels.then(|| self.lost_replicas(&ingress)).flatten().unwrap_or_default();
        let why = || Err("Sentinel reports that it is down or has lost its master".to_owned());
        processes.extend(lost.iter().filter(|it| !seen.contains(it)).map(|it| stand_in(it, why())));
        Ok(as_one(processes, Some(master), Layout::Sentinel))
    }

    /// A master forgets a replica with its connection, but a Sentinel does not. Any client could publish an address, so
    /// neither the Sentinel nor these replicas get the password.
    fn lost_replicas(&self, server: &Address) -> Option<Vec<Address>> {
        let mut listener = self.connect(server, HELLO_LIMIT).ok()?;
        // By a pattern, so that it does not count as a Sentinel.
        listener.call(&["PSUBSCRIBE", HELLO]).ok()?;
        let hello = listener.receive().ok()?.items().last()?.text();
        let [host, port, _, _, name, ..] = Vec::from_iter(hello.split(','))[..] else { return None };
        let name = Some(name).filter(|name| !name.contains(char::is_control))?;
        let tls = self.login.tls.as_ref().map(|tls| tls.for_host(host));
        let (address, login) =
            (client::resolve(host, port.parse().ok()?).ok()?, Login { tls, ..Login::default() });
        let replicas =
            Admin::connect(address, &login, HELLO_LIMIT).ok()?.call(&["SENTINEL", "REPLICAS", name]).ok()?;
        let fields = |it: &Value| {
            Info::from_iter(it.items().as_chunks::<2>().0.iter().map(|it| (it[0].text(), it[1].text())))
        };
        let is_lost = |it: &Info| it.text("flags") != "slave" || it.text("master-link-status") != "ok";
        Some(
            replicas
                .items()
                .iter()
                .map(fields)
                .filter(is_lost)
                .map(|it| address_in(&it, "ip", "port"))
                .collect(),
        )
    }
}
