//! Notes of unfinished work, for the next run and for `status`.
//!
//! They are scripts that do nothing, so they are not among the keys, and work with every server. A restart removes them. A
//! script cannot be deleted alone, so each change of a mark loads one more, and it is set while their number is odd.

use crate::Result;
use crate::survey::{Node, Session, Survey, in_parallel};

/// A flag in each process.
pub struct Mark<'a>(pub &'a str);

pub const CHANGE: Mark = Mark("a change has begun");
pub const RESTART: Mark = Mark("a restart has begun");
pub const RESTORE: Mark = Mark("a restore has yet to save");

impl Mark<'_> {
    fn script(&self, number: usize) -> String {
        format!("-- ringmaster-ctl: {}{}", self.0, ".".repeat(number))
    }

    fn count(&self, session: &Session, node: &Node) -> Result<usize> {
        let mut count = 0;
        loop {
            let hash = sha1_smol::Sha1::from(self.script(count)).digest().to_string();
            match session.call(&node.line.address, &["SCRIPT", "EXISTS", &hash])?.items() {
                [exists] if exists.integer() == 1 => count += 1,
                _ => return Ok(count),
            }
        }
    }

    /// `node` is the first core of its process.
    pub fn is_on(&self, session: &Session, node: &Node) -> Result<bool> {
        Ok(self.count(session, node)? % 2 == 1)
    }

    pub fn put_on(&self, session: &Session, node: &Node, is_set: bool) -> Result<()> {
        let count = self.count(session, node)?;
        if (count % 2 == 1) != is_set {
            session.call(&node.line.address, &["SCRIPT", "LOAD", &self.script(count)])?;
        }
        Ok(())
    }

    /// Whether any process has it.
    pub fn is_set(&self, session: &Session, survey: &Survey) -> bool {
        in_parallel(&survey.first_cores(), |node| self.is_on(session, node)).contains(&Ok(true))
    }

    /// Sets or clears it wherever that is possible. A user who may not load scripts can still do the work.
    pub fn put(&self, session: &Session, survey: &Survey, is_set: bool) {
        in_parallel(&survey.first_cores(), |node| self.put_on(session, node, is_set));
    }
}
