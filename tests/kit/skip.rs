//! Tests that cannot run on this machine say so.

use std::io::Write;
use std::panic::{self, UnwindSafe};

struct Skipped;

/// Says that the calling test, or a part of it, has not run.
pub(crate) fn say_not_run(how: &str, why: &str) {
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    // `eprintln!` would be hidden unless the test fails.
    writeln!(std::io::stderr(), "NOT RUN {how}: {name}: {why}").expect("it can be written");
}

/// Says that, and ends the test.
pub(crate) fn skip(how: &str, why: &str) -> ! {
    say_not_run(how, why);
    panic::resume_unwind(Box::new(Skipped))
}

/// Runs the body of a test; see the crate `skippable`.
pub fn unless_skipped(test: impl FnOnce() + UnwindSafe) {
    match panic::catch_unwind(test) {
        Err(cause) if !cause.is::<Skipped>() => panic::resume_unwind(cause),
        _ => {}
    }
}

#[test]
#[should_panic = "wrong"]
fn a_failure_is_no_skip() {
    unless_skipped(|| panic::resume_unwind(Box::new(Skipped)));
    unless_skipped(|| panic!("wrong"));
}
