//! Finds the password on the command line of a tool.

use clap::Command;

/// For each of the `arguments` of `tool`, the byte at which the value of its option `-a` begins, in any spelling.
pub fn find_passwords(tool: &Command, arguments: &[String]) -> Vec<Option<usize>> {
    let options = || tool.get_subcommands().chain([tool]).flat_map(Command::get_arguments);
    let long = options().find(|option| option.get_short() == Some('a')).and_then(clap::Arg::get_long);
    let is_flag =
        |c| options().any(|option| option.get_short() == Some(c) && !option.get_action().takes_values());
    let mut follows = false;
    let find = |word: &String| {
        if std::mem::take(&mut follows) {
            return Some(0);
        }
        let value = match word.strip_prefix("--") {
            Some(name) => name.strip_prefix(long?).filter(|rest| rest.is_empty() || rest.starts_with('='))?,
            None => word.strip_prefix('-')?.trim_start_matches(is_flag).strip_prefix('a')?,
        };
        follows = value.is_empty();
        (!follows).then(|| word.len() - value.strip_prefix('=').unwrap_or(value).len())
    };
    arguments.iter().map(find).collect()
}
