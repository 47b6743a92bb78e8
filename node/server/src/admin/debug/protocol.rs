//! DEBUG PROTOCOL and DEBUG ERROR: replies of each RESP type, to test clients.

use commands::{CommandResult, Error};
use resp::Proto;

use crate::client::call::Call;

/// The summary of PROTOCOL in DEBUG HELP.
pub const SUMMARY: &str = "A reply of this type: string, integer, double, bignum, null, array, set, map, \
                                  attrib, push, verbatim, true, false.";

const BAD_TYPE: Error = Error::new(
    "ERR Wrong protocol type name. Please use one of the following: \
     string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
);

const NO_PUSH: Error = Error::new("ERR RESP2 is not supported by this command");

/// DEBUG PROTOCOL type
#[expect(clippy::approx_constant, reason = "what clients' tests expect, and not meant to be pi")]
pub fn protocol(call: &mut Call<'_>) -> CommandResult {
    let kind = call.args[2].to_ascii_lowercase();
    let reply = call.client.reply_mut();
    match kind.as_slice() {
        b"string" => reply.bulk(b"Hello World"),
        b"integer" => reply.integer(12345),
        b"double" => reply.double(3.141),
        b"bignum" => reply.big_number("1234567999999999999999999999999999999"),
        b"null" => reply.null(),
        b"array" => {
            reply.array(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        b"set" => {
            reply.set(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        b"map" => {
            reply.map(3);
            for number in 0..3 {
                reply.integer(number);
                reply.boolean(number == 1);
            }
        }
        b"attrib" => {
            if reply.proto == Proto::Resp3 {
                reply.attribute(1);
                reply.bulk(b"key-popularity");
                reply.array(2);
                reply.bulk(b"key:123");
                reply.integer(90);
            }
            reply.bulk(b"Some real reply following the attribute");
        }
        b"push" => {
            if reply.proto == Proto::Resp2 {
                return Err(NO_PUSH);
            }
            // A push message is not a reply, so the command also needs a real one. The push message comes after it.
            reply.bulk(b"Some real reply following the push reply");
            reply.push(2);
            reply.bulk(b"server-cpu-usage");
            reply.integer(42);
        }
        b"true" => reply.boolean(true),
        b"false" => reply.boolean(false),
        b"verbatim" => reply.verbatim("txt", "This is a verbatim\nstring"),
        _ => return Err(BAD_TYPE),
    }
    Ok(())
}

/// DEBUG ERROR text: replies with `text` as the error, including its code.
pub fn error(call: &mut Call<'_>) -> CommandResult {
    let text = String::from_utf8_lossy(call.args[2]).into_owned();
    call.client.reply_mut().error(&text);
    Ok(())
}
