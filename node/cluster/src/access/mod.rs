//! Who may use the cluster bus. This file sets the [`Terms`] of each link, and its [`Guard`] enforces them.
//!
//! Without `cluster-secret`, a node trusts whom it dials, since that may be Redis. A node that has no peers dials only
//! *introduced* addresses: those of CLUSTER MEET and `cluster-seeds`, and that of a node that has met it with a proof.
//! Only these get proofs of passwords, because a proof allows guessing offline.
//!
//! Two closed nodes that were introduced to each other may have no password in common. So each gives the address that it
//! dials an *invitation*: a random key, which it accepts as long as it waits for an introduced node.
//!
//! Calls between processes read and delete keys. Without a secret, both ends of their lane therefore prove `masterauth` or
//! such a password, if clients need one. A peer that is called could also ask this node to log in as its replica.

mod guard;

use bytes::Bytes;

pub use self::guard::{Frame, Guard, Key, Refusal, Terms};
use crate::addresses::is_loopback;
use crate::census::Count;
use crate::effects::Effect;
use crate::links::{Link, LinkId};
use crate::state::Cluster;
use crate::trunk::Settings;

/// What [`Cluster::bus_access`] says if any host may join.
pub const OPEN: &str = "open";
/// The most passwords that count.
pub const MAX_PASSWORDS: usize = 32;
/// How many invitations of other nodes are kept.
const MAX_INVITATIONS: usize = guard::MAX_TAGS - MAX_PASSWORDS - 2;
/// Minimum interval between warnings about refused links, ms.
const LOG_INTERVAL_MS: u64 = 60_000;
/// A packet up to this length is copied behind its proof, which saves a system call.
const MAX_COPIED_BYTES: usize = 64 * 1024;

/// What a node asks of other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Restriction {
    /// Nothing.
    #[default]
    None,
    /// A proof from those that dial it from another host, until it has a peer there.
    OtherHosts,
    /// A proof from those that dial it, until it has a peer.
    Strangers,
    /// A proof of a secret on every link.
    Secret,
}

/// What the configuration and the users say about the bus.
#[derive(Debug, Clone)]
pub struct Policy {
    /// `cluster-secret`.
    pub secret: Option<Key>,
    /// `cluster-secondary-secret`.
    pub secondary_secret: Option<Key>,
    /// The passwords with which a client could run CLUSTER MEET.
    pub passwords: Vec<Key>,
    /// `masterauth`, in the form of these.
    pub login: Option<Key>,
    /// Whether a client must log in for that.
    pub is_locked: bool,
    /// Whether this is a standalone server with a password.
    pub is_standalone: bool,
    /// Whether protected mode rejects clients of other hosts.
    pub is_protected: bool,
    /// Whether the bus listens outside the loopback interface.
    pub is_reachable: bool,
    /// Returns bits that nobody can predict, unlike [`crate::Random`], whose state the node IDs give away.
    pub random: fn() -> u64,
}

impl Default for Policy {
    /// An open bus. It has no keys, so nothing depends on its nonces.
    fn default() -> Policy {
        let (secret, secondary_secret, passwords) = Default::default();
        Policy {
            secret,
            secondary_secret,
            passwords,
            login: None,
            is_locked: false,
            is_standalone: false,
            is_protected: false,
            is_reachable: true,
            random: || 0,
        }
    }
}

/// The policy, and what follows from it.
#[derive(Debug, Default)]
pub(crate) struct Access {
    policy: Policy,
    restriction: Restriction,
    invitation: Option<Key>,
    /// The latest invitations of other nodes.
    invitations: Vec<Key>,
    secrets: Vec<Key>,
    accepted: Vec<Key>,
    for_introduced: Vec<Key>,
    next_warning: u64,
}

impl Access {
    pub(crate) fn terms(&self, link: &Link) -> Terms<'_> {
        Terms {
            is_dialer: !link.inbound,
            needs_proof: match self.restriction {
                Restriction::None => false,
                Restriction::OtherHosts => link.inbound && !is_loopback(&link.peer_ip),
                Restriction::Strangers => link.inbound,
                Restriction::Secret => true,
            },
            wants_proof: !self.secrets.is_empty(),
            accepted: &self.accepted,
            offered: if link.is_introduced { &self.for_introduced } else { &self.secrets },
            invitation: self.invitation.filter(|_| link.is_introduced),
            random: self.policy.random,
        }
    }

    fn derive_keys(&mut self) {
        let Policy { secret, secondary_secret, passwords, .. } = &self.policy;
        let passwords = if secret.is_some() { &[] } else { &passwords[..passwords.len().min(MAX_PASSWORDS)] };
        self.secrets = [secret.as_slice(), secondary_secret.as_slice()].concat();
        self.accepted = [&self.secrets, passwords, self.invitation.as_slice()].concat();
        self.for_introduced = [&self.secrets, passwords, &self.invitations].concat();
    }
}

impl Cluster {
    /// Applies a new policy, also to the links that are open.
    pub fn set_policy(&mut self, policy: Policy, now: u64) {
        self.access.policy = policy;
        self.review_links(now);
        if !self.queued_sends.is_empty() {
            self.finish(now);
        }
    }

    /// The settings for the switch of this process. They change with the configuration and the policy.
    pub fn switch_settings(&self) -> Settings {
        let Policy { secret, passwords, login, is_locked, .. } = &self.access.policy;
        let mut call_keys = self.access.secrets.clone();
        if secret.is_none() {
            call_keys.extend(
                passwords.iter().take(MAX_PASSWORDS).filter(|key| Some(**key) != *login).chain(login),
            );
        }
        // Where users log in only with certificates, so do nodes.
        let has_only_certificates = self.config.tls_cluster && call_keys.is_empty();
        Settings {
            calls_need_proof: secret.is_some() || *is_locked && !has_only_certificates,
            call_keys,
            node_timeout: self.config.node_timeout,
            ping_interval: self.config.ping_interval_ms(),
            sendbuf_limit: self.config.link_sendbuf_limit,
            secrets: self.access.secrets.clone(),
            needs_proof: secret.is_some(),
            random: self.access.policy.random,
        }
    }

    /// What this node asks of other nodes now.
    pub fn restriction(&self) -> Restriction {
        match &self.access.policy {
            Policy { secret: Some(_), .. } => Restriction::Secret,
            Policy { is_standalone: true, .. } if self.nodes.count(Count::Members) == 0 => {
                Restriction::Strangers
            }
            Policy { is_protected: true, .. } if self.nodes.count(Count::RemoteMembers) == 0 => {
                Restriction::OtherHosts
            }
            _ => Restriction::None,
        }
    }

    /// What keeps strangers off the bus, as a word for INFO.
    pub fn bus_access(&self) -> &'static str {
        match self.restriction() {
            Restriction::Secret => "secret",
            Restriction::Strangers => "password",
            _ if self.config.tls_cluster => "tls",
            Restriction::None if self.access.policy.is_reachable => OPEN,
            Restriction::None | Restriction::OtherHosts => "local",
        }
    }

    /// The number of links that were closed for lack of a proof.
    pub fn refused_links(&self) -> u64 {
        self.stats.refused_links
    }

    fn invites(&self) -> bool {
        matches!(self.access.restriction, Restriction::OtherHosts | Restriction::Strangers)
            && self.nodes.count(Count::Introduced) > 0
    }

    /// Called after each event, which may have added the first peer or removed the last one.
    pub(crate) fn follow_membership(&mut self, now: u64) {
        if self.restriction() != self.access.restriction || self.invites() != self.access.invitation.is_some()
        {
            self.review_links(now);
        }
    }

    fn review_links(&mut self, now: u64) {
        self.access.restriction = self.restriction();
        if !self.invites() {
            (self.access.invitation, self.access.invitations) = (None, Vec::new());
        } else if self.access.invitation.is_none() {
            self.access.invitation = Some(Key::draw(self.access.policy.random));
        }
        self.access.derive_keys();
        if self.access.restriction == Restriction::Strangers {
            // They have come while the bus was open, and would be trusted when they are dialed.
            let strangers = self.nodes.select(|node| node.in_handshake() && !node.is_introduced);
            strangers.into_iter().for_each(|node| self.remove_node(node));
        }
        for id in self.established_links(|_| true) {
            let Some(link) = self.links.get_mut(id) else { continue };
            let terms = self.access.terms(link);
            match link.guard.review(&terms) {
                Err(refusal) => self.refuse_link(id, refusal, now),
                // It has greeted already, so it has to begin again.
                Ok(()) if terms.is_dialer && link.connected && !link.guard.admits(&terms) => {
                    self.close_link(id)
                }
                Ok(()) => self.serve_guard(id, now),
            }
        }
    }

    fn established_links(&self, wanted: impl Fn(&Link) -> bool) -> Vec<LinkId> {
        self.links.iter().filter(|(_, link)| link.is_established && wanted(link)).map(|(id, _)| id).collect()
    }

    /// Sends what the guard has to send, and begins to use a link once its guard admits the peer.
    pub(crate) fn serve_guard(&mut self, id: LinkId, now: u64) {
        let Some(link) = self.links.get_mut(id) else { return };
        let terms = self.access.terms(link);
        let frames = link.guard.due(&terms);
        if !frames.is_empty() {
            self.queued_sends.push(Effect::Send { link: id, bytes: frames.into() });
            if let Some(node) = link.node.filter(|_| terms.is_dialer && link.guard.is_negotiating()) {
                self.nodes[node].is_behind_guard = true;
            }
        }
        if !link.connected && link.guard.admits(&terms) {
            self.begin_to_use(id, now);
        }
    }

    /// Answers the challenge of a peer.
    pub(crate) fn challenged(&mut self, id: LinkId, invitation: Option<Key>, now: u64) {
        let access = &mut self.access;
        if let Some(key) =
            invitation.filter(|key| access.invitation.is_some() && !access.invitations.contains(key))
        {
            access.invitations.insert(0, key);
            access.invitations.truncate(MAX_INVITATIONS);
            access.derive_keys();
        }
        let was_skipped = self
            .links
            .get(id)
            .is_some_and(|link| !link.inbound && link.connected && link.guard.is_negotiating());
        self.serve_guard(id, now);
        if was_skipped {
            self.greet(id, now);
        }
    }

    /// Sends a packet on a link that is in use, with its proof.
    pub(crate) fn send_through_guard(&mut self, id: LinkId, mut bytes: Bytes) {
        let Some(link) = self.links.get_mut(id) else { return };
        let terms = self.access.terms(link);
        match link.guard.prove(&bytes, &terms) {
            Some(proof) if bytes.len() <= MAX_COPIED_BYTES => bytes = [&proof[..], &bytes].concat().into(),
            Some(proof) => self.queued_sends.push(Effect::Send { link: id, bytes: proof.into() }),
            None => {}
        }
        self.queued_sends.push(Effect::Send { link: id, bytes });
    }

    /// Called once a second: closes the links whose proof is overdue.
    pub(crate) fn close_unproven_links(&mut self, now: u64) {
        if self.access.restriction == Restriction::None {
            return;
        }
        let is_old = |link: &Link| now.saturating_sub(link.created) > self.handshake_timeout();
        for id in self.established_links(|link| is_old(link) && !link.guard.admits(&self.access.terms(link)))
        {
            self.refuse_link(id, Refusal::NoProof, now);
        }
    }

    /// Proofs are numbered, so the peer would take the first one after a lost packet for a wrong one.
    pub(crate) fn close_links_with_proofs(&mut self) {
        self.established_links(|link| link.guard.has_exchange())
            .into_iter()
            .for_each(|id| self.close_link(id));
    }

    /// Closes a link at the request of its guard.
    pub(crate) fn refuse_link(&mut self, id: LinkId, refusal: Refusal, now: u64) {
        if let Refusal::Malformed(error) = refusal {
            return self.refuse_packet(id, error);
        }
        let peer = self.links.get(id).map(|link| link.peer_ip.clone()).unwrap_or_default();
        self.note_refusal(&peer, refusal, now);
        self.close_link(id);
    }

    /// Counts and logs that `peer` has not proved what it must.
    pub(crate) fn note_refusal(&mut self, peer: &str, refusal: Refusal, now: u64) {
        let fault = if refusal == Refusal::NoProof { "no proof" } else { "a wrong proof" };
        let rule = match self.access.restriction {
            Restriction::Secret | Restriction::None => "All nodes need the same cluster-secret.",
            Restriction::Strangers => {
                "This standalone server admits only Ringmaster nodes that have its password. To admit another node, send \
                 CLUSTER MEET to this server."
            }
            Restriction::OtherHosts => {
                "Protected mode rejects nodes of other hosts. Set cluster-secret on all nodes, or send CLUSTER MEET to this \
                 server."
            }
        };
        self.stats.refused_links += 1;
        self.warn_of_refusal(
            format!("Refused a cluster bus link with {peer}, which gave {fault}. {rule}"),
            now,
        );
    }

    /// Tells the operator if the other end has closed a link instead of admitting this node.
    pub(crate) fn note_rejection(&mut self, link: &Link, now: u64) {
        if !link.inbound && link.guard.is_negotiating() && !link.guard.is_proven() {
            self.warn_of_rejection(&link.peer_ip, now);
        }
    }

    pub(crate) fn warn_of_rejection(&mut self, peer: &str, now: u64) {
        let text = format!(
            "A node at {peer} closed a cluster bus link before admitting this node. If this persists, compare \
             cluster-secret and the passwords, and see its log."
        );
        self.warn_of_refusal(text, now);
    }

    fn warn_of_refusal(&mut self, text: String, now: u64) {
        if now >= self.access.next_warning {
            self.access.next_warning = now + LOG_INTERVAL_MS;
            self.log_warning(text);
        }
    }
}
