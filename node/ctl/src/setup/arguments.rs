//! What the parser of the command line cannot do for `acl` and `config`.

use std::ffi::OsString;

/// Moves the options that follow the rules of a user in front of them. A rule may begin with one hyphen, so the parser
/// takes everything for a rule once it has seen one.
pub fn with_options_first(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let is_option =
        |word: &OsString| word == "-y" || word.as_encoded_bytes().starts_with(b"--") && word != "--";
    let is_command = |pair: &[OsString]| pair[0] == "acl" && (pair[1] == "setuser" || pair[1] == "set");
    if let Some(at) = arguments.windows(2).position(is_command) {
        let rest = &mut arguments[at + 2..];
        if let Some(first) =
            rest.iter().position(is_option).filter(|_| !rest[0].as_encoded_bytes().starts_with(b"-"))
        {
            rest.rotate_left(first);
        }
    }
    arguments
}

/// The byte at which a password begins in the last of these `arguments`.
pub fn find_secret(arguments: &[String]) -> Option<usize> {
    match arguments {
        [.., name, _] if config::is_secret(name.as_bytes()) == Some(true) => Some(0),
        [.., rule] if rule.starts_with(['>', '<', '#', '!']) => Some(1),
        _ => None,
    }
}
