//! Commands that Valkey lacks, compared with recorded replies.
//!
//! Each file in `recorded/` has lines of the form `command => reply`, says where its replies come from, and runs on an
//! empty server.

use kit::{Client, Value, ringmaster};

fn shown(reply: &Value) -> String {
    match reply {
        Value::Null => "nil".to_owned(),
        Value::Integer(number) => format!(":{number}"),
        Value::Simple(text) => format!("+{text}"),
        Value::Error(text) => format!("-{text}"),
        Value::Array(items) => format!("[{}]", items.iter().map(shown).collect::<Vec<_>>().join(" ")),
        other => other.text(),
    }
}

#[test]
fn commands_reply_as_recorded() {
    for (name, text) in super::transcripts("recorded") {
        let server = ringmaster(1, &["--bootstrap", "yes", "--enable-debug-command", "yes"]);
        let mut client = Client::connect(server.port);
        for line in super::commands(&text) {
            let (command, expected) = line.split_once(" => ").expect("a command and its reply");
            assert_eq!(shown(&client.line(command)), expected, "{name}: {command}");
        }
    }
}
