//! GROUP FAILOVER TAKEOVER on a member that is only cut off, so that the group has two masters until they meet again.

use std::time::Duration;

use super::healed;
use crate::server::availability::time_to_fail_over;
use crate::server::checks::{COPY_IS_KEPT, HEALS, SURVIVES, require};
use crate::server::connection::Node;
use crate::server::dice::Dice;
use crate::server::faults;
use crate::server::history::Ending;
use crate::server::operator::POLL;
use crate::server::rest::{answer, eventually};
use crate::server::world::World;

/// Splits a healthy group, and writes on both sides. The write of the side that gives way must be in a copy.
pub async fn split_and_join(world: &'static World, dice: &mut Dice) {
    let members = Vec::from_iter(world.setup.members_with_data());
    let taker = dice.pick(&members);
    let others = Vec::from_iter(members.iter().copied().filter(|machine| *machine != taker));
    let rest = (0..world.setup.machines).filter(|machine| *machine != taker);
    let links = Vec::from_iter(rest.flat_map(|other| [(taker, other), (other, taker)]));
    faults::set_links(world, &links, kernel::Link::Cut);
    kernel::sleep(dice.micros(1000, 3 * world.setup.node_timeout.as_micros() as usize)).await;
    world.order(Node::core(taker, 0), "GROUP FAILOVER TAKEOVER").await;
    write(world, taker, "of-the-taker").await;
    // Each election raises the epoch of the others.
    for _ in 0..dice.below(4) {
        write(world, others[0], "of-the-others").await;
        world.order(Node::core(dice.pick(&others), 0), "GROUP FAILOVER").await;
        kernel::sleep(dice.micros(1000, 1_000_000)).await;
    }
    write(world, others[0], "of-the-others").await;
    if world.setup.appendonly && dice.chance(40) {
        faults::crash(world, dice.pick(&members), Ending::Crash, dice.micros(1000, 2_000_000));
    }
    kernel::sleep(dice.micros(1000, 2_000_000)).await;
    faults::set_links(world, &links, faults::usual_link(world));
    let keys = eventually(async || {
        let mut replies = Vec::new();
        healed(world).await?;
        for &machine in &members {
            replies.push(answer(world, Node::ingress(machine), "KEYS of-the-*").await?);
        }
        let agree = replies.iter().all(|reply| *reply == replies[0]) && replies[0].items().len() == 1;
        if agree { Ok(replies.remove(0)) } else { Err((HEALS, format!("the members have {replies:?}"))) }
    })
    .await;
    let lost = if keys.items()[0].text() == "of-the-taker" { "of-the-others" } else { "of-the-taker" };
    if world.setup.appendonly || world.setup.has_save_points {
        let is_kept = members.iter().any(|machine| has_copy_of(world, *machine, lost));
        require(COPY_IS_KEPT, is_kept, || format!("the key {lost} is in no copy"));
    }
}

/// Sets `key` through the ingress of `machine`, which may have to wait for an election.
async fn write(world: &'static World, machine: usize, key: &str) {
    let deadline = kernel::now() + 2 * time_to_fail_over(world);
    loop {
        let order = world.ask(Node::ingress(machine), format!("SET {key} 1"));
        if kernel::timeout(Duration::from_secs(1), order).await.flatten().is_some_and(|reply| reply.is_ok()) {
            return;
        }
        require(SURVIVES, kernel::now() < deadline, || format!("machine {machine} takes no writes"));
        kernel::sleep(4 * POLL).await;
    }
}

fn has_copy_of(world: &World, machine: usize, key: &str) -> bool {
    let host = world.machines[machine].host;
    let copies = host.files().into_iter().filter(|(path, _)| path.contains(".kept-"));
    let mut contents = copies.filter_map(|(path, _)| host.read_file(&path));
    contents.any(|bytes| bytes.windows(key.len()).any(|part| part == key.as_bytes()))
}
