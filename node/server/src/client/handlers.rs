//! The commands that concern only the connection that sends them. The others are in `connections`.

use commands::{CommandResult, Error, error};
use resp::Proto;

use crate::client::call::Call;
use crate::client::options::ReplyMode;

const BAD_NAME: Error = Error::new("ERR Client names cannot contain spaces, newlines or special characters.");

/// CLIENT ID
pub fn id(call: &mut Call<'_>) -> CommandResult {
    call.client.reply.integer(call.client.id as i64);
    Ok(())
}

/// CLIENT IMPORT-SOURCE ON | OFF. This server is never in import mode.
pub fn import_source(call: &mut Call<'_>) -> CommandResult {
    if !call.args.is(2, "off") {
        return Err(Error::new("ERR Server is not in import mode"));
    }
    call.client.reply.ok();
    Ok(())
}

/// CLIENT SETNAME name
pub fn setname(call: &mut Call<'_>) -> CommandResult {
    check_name(call.args[2])?;
    call.client.options.name = call.args.to_bytes(2);
    call.client.reply.ok();
    Ok(())
}

/// CLIENT GETNAME
pub fn getname(call: &mut Call<'_>) -> CommandResult {
    let name = call.client.options.name.clone();
    if name.is_empty() {
        call.client.reply.null()
    } else {
        call.client.reply.bulk(&name)
    }
    Ok(())
}

/// CLIENT SETINFO LIB-NAME | LIB-VER value
pub fn setinfo(call: &mut Call<'_>) -> CommandResult {
    let attribute = String::from_utf8_lossy(call.args[2]).to_ascii_lowercase();
    if !matches!(attribute.as_str(), "lib-name" | "lib-ver") {
        let given = String::from_utf8_lossy(call.args[2]);
        return Err(Error::text(format!("ERR Unrecognized option '{given}'")));
    }
    if check_name(call.args[3]).is_err() {
        let given = String::from_utf8_lossy(call.args[2]);
        return Err(Error::text(format!(
            "ERR {given} cannot contain spaces, newlines or special characters."
        )));
    }
    let value = call.args.to_bytes(3);
    if attribute == "lib-name" {
        call.client.options.lib_name = value
    } else {
        call.client.options.lib_version = value
    }
    call.client.reply.ok();
    Ok(())
}

/// CLIENT CAPA capability [capability ...]. Only `redirect` is known; others are ignored.
pub fn capa(call: &mut Call<'_>) -> CommandResult {
    call.client.options.redirects |= (2..call.args.len()).any(|i| call.args.is(i, "redirect"));
    call.client.reply.ok();
    Ok(())
}

/// CLIENT REPLY ON | OFF | SKIP
pub fn reply(call: &mut Call<'_>) -> CommandResult {
    if call.args.is(2, "on") {
        call.client.options.reply_mode = ReplyMode::On;
        call.client.reply.ok();
    } else if call.args.is(2, "off") {
        call.client.options.reply_mode = ReplyMode::Off;
    } else if call.args.is(2, "skip") {
        if call.client.options.reply_mode != ReplyMode::Off {
            call.client.options.reply_mode = ReplyMode::SkipNext;
        }
    } else {
        return Err(error::SYNTAX);
    }
    Ok(())
}

fn on_off(call: &Call<'_>) -> Result<bool, Error> {
    match (call.args.is(2, "on"), call.args.is(2, "off")) {
        (true, _) => Ok(true),
        (_, true) => Ok(false),
        _ => Err(error::SYNTAX),
    }
}

/// CLIENT NO-EVICT ON | OFF
pub fn no_evict(call: &mut Call<'_>) -> CommandResult {
    call.client.options.no_evict = on_off(call)?;
    call.client.reply.ok();
    Ok(())
}

/// CLIENT NO-TOUCH ON | OFF
pub fn no_touch(call: &mut Call<'_>) -> CommandResult {
    call.client.options.no_touch = on_off(call)?;
    call.client.reply.ok();
    Ok(())
}

/// Checks a name or other attribute of a client: printable ASCII without spaces.
pub fn check_name(name: &[u8]) -> Result<(), Error> {
    if name.iter().all(|b| (b'!'..=b'~').contains(b)) { Ok(()) } else { Err(BAD_NAME) }
}

/// PING [message]. A RESP2 client with subscriptions gets an array, in the form of a pub/sub message.
pub fn ping(call: &mut Call<'_>) -> CommandResult {
    match call.args.len() {
        1 | 2 if call.client.options.subscriber && call.client.proto() == Proto::Resp2 => {
            call.client.reply.array(2);
            call.client.reply.bulk(b"pong");
            call.client.reply.bulk(call.args.get(1).copied().unwrap_or_default());
        }
        1 => call.client.reply.simple("PONG"),
        2 => call.client.reply.bulk(call.args[1]),
        _ => return Err(error::wrong_arity("ping")),
    }
    Ok(())
}

/// ECHO message
pub fn echo(call: &mut Call<'_>) -> CommandResult {
    call.client.reply.bulk(call.args[1]);
    Ok(())
}

/// QUIT
pub fn quit(call: &mut Call<'_>) -> CommandResult {
    call.client.reply.ok();
    call.client.close_after_reply();
    Ok(())
}

/// READONLY
pub fn readonly(call: &mut Call<'_>) -> CommandResult {
    call.client.options.readonly = true;
    call.client.reply.ok();
    Ok(())
}

/// READWRITE
pub fn readwrite(call: &mut Call<'_>) -> CommandResult {
    call.client.options.readonly = false;
    call.client.reply.ok();
    Ok(())
}

/// ASKING
pub fn asking(call: &mut Call<'_>) -> CommandResult {
    call.client.options.asking = true;
    call.client.reply.ok();
    Ok(())
}
