//! A client that writes hashes and JSON documents, and compares its searches with a scan of its keys.

use super::checks::{self, INDEX_IS_TRUE};
use super::connection::{Command, Connection, Node, Value};
use super::dice::Dice;
use super::plan::Step;
use super::tally::{NOT_FOLLOWED, OLD_TIME};
use super::world::World;

/// The keys whose color is `color`, in the replies to a read of each. `None` if a read has failed.
fn scanned<'a>(keys: &'a [String], replies: &[Value], color: &str) -> Option<Vec<&'a str>> {
    let is_whole = replies.len() >= keys.len() && replies.iter().all(|reply| reply.error().is_none());
    let found = keys.iter().zip(replies).filter(|(_, reply)| reply.text().trim_matches('"') == color);
    is_whole.then(|| found.map(|(key, _)| key.as_str()).collect())
}

pub async fn search(world: &'static World, step: Step, dice: &mut Dice) -> Option<()> {
    let (start, machine) = (world.stamp(), world.writable(step.machine));
    let mut connection = Connection::open(world, Node::ingress(machine), 0).await?;
    let mut searcher = Connection::open(world, world.some_port(machine, dice), 0).await?;
    let mut keys = Vec::from_iter((0..dice.between(4, 24)).map(|number| {
        let near = dice.pick(&world.books.borrow().select(|_| true));
        format!("doc:{}:{number}", world.books.borrow().records[near].keys[0])
    }));
    keys.sort_unstable();
    world.history.borrow_mut().other_keys.extend(keys.clone());
    let is_json = dice.chance(50);
    let (create, read) = match is_json {
        true => ("ON JSON PREFIX 1 doc: SCHEMA $.color AS color TAG", "JSON.GET KEY .color"),
        false => ("PREFIX 1 doc: SCHEMA color TAG", "HGET KEY color"),
    };
    let reads = Vec::from_iter(keys.iter().map(|key| read.replace("KEY", key)));
    let reads = Vec::from_iter(reads.iter().map(String::as_str));
    let rounds = dice.between(5, 30);
    for round in 0..rounds {
        // Only this machine gets the library, so its replicas differ from the masters beside them.
        let version = format!(
            "#!lua name=version\nredis.register_function('version', function() return {machine}{round} end)"
        );
        match round % 8 {
            0 | 3 => _ = searcher.call(Command::from("FUNCTION LOAD REPLACE").with(version)).await?,
            6 => _ = searcher.call("FUNCTION DELETE version").await?,
            _ => {}
        }
        // It fails unless this is the first time, or a flush has dropped the index.
        connection.call(format!("FT.CREATE index {create}")).await?;
        for _ in 0..dice.between(1, 6) {
            let (key, color) = (dice.pick(&keys), dice.pick(&["red", "red", "blue"]));
            let line = match dice.below(10) {
                0 => format!("DEL {key}"),
                1 => format!("PEXPIRE {key} {}", dice.scale(1, 300)),
                2 => format!("RENAME {key} {}", dice.pick(&keys)),
                3..=5 if is_json => format!(r#"JSON.MERGE {key} $ {{"color":"{color}"}}"#),
                _ if is_json => format!(
                    r#"JSON.SET {key} $ {{"color":"{color}","padding":[{}0]}}"#,
                    "0,".repeat(dice.scale(1, 4000))
                ),
                _ => format!("HSET {key} color {color}"),
            };
            connection.call(line).await?;
        }
        // Nobody else writes these keys. So what is there before and after a search in slices was there all the time.
        let query = "FT.SEARCH index @color:{red} NOCONTENT LIMIT 0 99";
        let before = connection.transaction(&reads).await?;
        let in_slices = searcher.call(query).await?;
        let after = connection.transaction(&[&reads[..], &[query]].concat()).await?;
        let history = || world.history.borrow();
        let exception = NOT_FOLLOWED
            .when(history().has_handover_since(start.tick))
            .or(OLD_TIME.when(history().has_clock_steps));
        let (before, wanted) = (scanned(&keys, before.items(), "red"), scanned(&keys, after.items(), "red"));
        for reply in after.items().last().into_iter().chain((before == wanted).then_some(&in_slices)) {
            if let (Some(wanted), [Value::Integer(total), found @ ..]) = (&wanted, reply.items()) {
                let holds = *total as usize == wanted.len()
                    && found.iter().map(Value::text).eq(wanted.iter().copied());
                checks::require_or(INDEX_IS_TRUE, holds, exception, || {
                    format!("a search finds {reply}, and a scan {wanted:?}")
                });
            }
        }
        kernel::sleep(step.length / rounds as u32).await;
    }
    Some(())
}
