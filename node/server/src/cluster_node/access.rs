//! Tells the cluster state machine who may use the bus, and the operator if that is anybody.

use acl::{Password, User, Users};
use cluster::Cluster;
use cluster::access::{Key, MAX_PASSWORDS, OPEN, Policy};
use commands::Args;
use commands::table::CommandRef;
use config::Config;
use runtime::log::warning;

use crate::cluster_node::ClusterNode;
use crate::cluster_node::bus::Bus;
use crate::process::env::Env;
use crate::process::random_u64;

impl ClusterNode {
    /// Sets the policy of the bus if the configuration or the users have changed.
    pub fn update_policy(&mut self, env: &Env, cluster: &mut Cluster) {
        let users = env.process().users();
        let versions = (env.config_version(), users.version());
        if self.policy_versions.replace(versions) != Some(versions) {
            cluster.set_policy(self.policy(env), env.bus_now());
        }
    }

    /// Who may use the bus.
    pub fn policy(&self, env: &Env) -> Policy {
        env.process().users().read(|users| policy(env.config(), users, &self.bus))
    }

    /// Warns once: at the start, or when the bus opens.
    pub fn warn_of_open_bus(&mut self, cluster: &Cluster) {
        if !self.has_warned_of_open_bus && cluster.bus_access() == OPEN {
            self.has_warned_of_open_bus = true;
            warning!(
                "WARNING: The cluster bus port is not authenticated. Any host that reaches it can join the cluster and take \
                 the data, without a password. Set cluster-secret on all nodes, or use tls-cluster or a firewall."
            );
        }
    }
}

fn policy(config: &Config, users: &Users, bus: &Bus) -> Policy {
    let words: &[&[u8]] = &[b"cluster", b"meet", b"::1", b"1"];
    let args = Args::new(words);
    let meet = CommandRef::resolve_trusted(&args).expect("the command exists");
    let may_meet = |user: &User| user.is_enabled() && user.check(&meet, &args).is_ok();
    let mut operators: Vec<_> = users.iter().filter(|user| may_meet(user)).collect();
    operators.sort_by_key(|user| (user.name() != acl::DEFAULT, !user.allows_everything()));
    let hashes = operators.into_iter().flat_map(|user| user.password_hashes());
    let key = |secret: &str| (!secret.is_empty()).then(|| Key::of(secret));
    let default = users.default_user();
    let (is_locked, login) = (users.requires_auth() || !may_meet(default), &config.replication.masterauth);
    Policy {
        secret: key(&config.cluster.secret),
        secondary_secret: key(&config.cluster.secondary_secret),
        passwords: hashes.take(MAX_PASSWORDS).map(|hash| Key::of(&hash)).collect(),
        login: (!login.is_empty()).then(|| Key::of(&Password::of(login.as_bytes()).to_hex())),
        is_locked,
        is_standalone: config.ringmaster.ingress_standalone && is_locked,
        is_protected: config.network.protected_mode && default.needs_no_password(),
        is_reachable: bus.listens_to_other_hosts(),
        random: random_u64,
    }
}
