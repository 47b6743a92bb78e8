//! Commands about the server as a whole: TIME, SHUTDOWN, LOLWUT.

use commands::{CommandResult, error};
use config::shutdown::{FAILOVER, FORCE, NOSAVE, NOW, SAFE, SAVE};
use runtime::clock;
use runtime::log::notice;

use crate::client::call::Call;
use crate::core::Core;
use crate::process::REDIS_VERSION;
use crate::shutdown::{self};

/// The options of SHUTDOWN, except ABORT.
const SHUTDOWN_WORDS: &[(&str, u32)] = &[
    ("save", SAVE),
    ("nosave", NOSAVE),
    ("now", NOW),
    ("force", FORCE),
    ("safe", SAFE),
    ("failover", FAILOVER),
];

/// TIME: unix seconds and microseconds.
pub fn time(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let now = core.scripting.time_us().unwrap_or_else(clock::unix_us);
    call.client.reply_mut().array(2);
    call.client.reply_mut().bulk_integer((now / 1_000_000) as i64);
    call.client.reply_mut().bulk_integer((now % 1_000_000) as i64);
    Ok(())
}

/// SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]
pub fn shutdown(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let Core { env, shared, coordinator, scripting, shutdown, .. } = core;
    let words = &call.args[1..];
    let given = |name: &str| words.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let known = |word: &&[u8]| {
        SHUTDOWN_WORDS.iter().any(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes())) || is_abort(word)
    };
    let flags =
        SHUTDOWN_WORDS.iter().filter(|(name, _)| given(name)).fold(0, |flags, (_, flag)| flags | flag);
    let contradicts = flags & SAVE != 0 && flags & NOSAVE != 0;
    if !words.iter().all(known) || contradicts || (given("abort") && words.len() > 1) {
        return Err(error::SYNTAX);
    }
    if given("abort") {
        shutdown::abort(env.process(), &shared.shutdown)?;
        call.client.reply_mut().ok();
        return Ok(());
    }
    if let Some(busy) = scripting.busy_forbids(0, coordinator.is_held()).filter(|_| flags & NOSAVE == 0) {
        return Err(busy);
    }
    notice!("User requested shutdown...");
    call.client.block();
    shutdown.request(env, &shared.shutdown, call.client.session(), flags);
    Ok(())
}

fn is_abort(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"abort")
}

/// LOLWUT [VERSION n] [columns [rows]]: draws a ring with one segment per core. The arguments are ignored.
pub fn lolwut(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let cores = core.env.process().core_count();
    let mut text = String::from("\n");
    let side = 21i32;
    for y in 0..side / 2 + 1 {
        for x in 0..side * 2 {
            let (dx, dy) =
                (f64::from(x) / 2.0 - f64::from(side) / 2.0, f64::from(y * 2) - f64::from(side) / 2.0);
            let distance = dx.hypot(dy);
            let angle = (dy.atan2(dx) / std::f64::consts::TAU + 0.5) * cores as f64;
            let owner = (angle as usize).min(cores.saturating_sub(1));
            let on_ring = (7.0..9.5).contains(&distance);
            text.push(if on_ring { (b'a' + (owner % 26) as u8) as char } else { ' ' });
        }
        text.truncate(text.trim_end().len());
        text.push('\n');
    }
    text.push_str(&format!("\n{cores} masters, one ring. Redis ver. {REDIS_VERSION}\n"));
    call.client.reply_mut().verbatim("txt", &text);
    Ok(())
}
