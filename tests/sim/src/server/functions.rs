//! Changes the function libraries of a process while their functions are being called.

use super::checks;
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::scripts;
use super::world::World;

fn load(library: String) -> Command {
    Command::from("FUNCTION LOAD REPLACE").with(library)
}

/// Makes the change of this `round` on one machine, so that its replicas differ from the masters beside them.
pub async fn change(world: &'static World, machine: usize, round: usize, dice: &mut Dice) -> Option<()> {
    let version = format!(
        "#!lua name=version\nredis.register_function('version', function() return {machine}{round} end)"
    );
    let port = world.some_port(machine, dice);
    match round % 8 {
        0 | 3 => world.ask(port, load(version)).await.map(drop),
        1 | 4 => replace_under_pipeline(world, port, dice).await,
        2 | 5 => world.ask(port, load(scripts::single_library(false))).await.map(drop),
        6 => world.ask(port, "FUNCTION DELETE version").await.map(drop),
        _ => Some(()),
    }
}

/// Replaces short functions with ones that may be suspended. The core does nothing else for a while before that, so calls
/// are on their way to it.
async fn replace_under_pipeline(world: &'static World, port: Node, dice: &mut Dice) -> Option<()> {
    let mut caller = Connection::open(world, Node::ingress(port.machine), 0).await?;
    let mut operator = Connection::open(world, port, 0).await?;
    let stall = dice.micros(200, 5000);
    let orders = [format!("DEBUG SLEEP {}", stall.as_secs_f64()).into(), load(scripts::single_library(true))];
    let call = |number| Command::from(format!("FCALL single_STRLEN 1 none:{number}"));
    let calls = Vec::from_iter((0..dice.between(1, 20)).map(call));
    operator.send(&orders);
    kernel::sleep(stall / 2).await;
    caller.send(&calls);
    for call in &calls {
        let reply = caller.read(call).await?;
        checks::reply_fits(call, &reply, reply == Value::Integer(0) || reply.error().is_some());
    }
    operator.read(&orders[0]).await?;
    operator.read(&orders[1]).await.map(drop)
}
