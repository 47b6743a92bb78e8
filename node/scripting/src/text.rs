//! The code of a script or a function, with what the server has concluded from its outline.

use std::any::Any;
use std::cell::OnceCell;
use std::rc::Rc;

use bytes::Bytes;

use crate::outline::{self, Outline};

/// Code without its `#!` line.
#[derive(Debug)]
pub struct Text {
    code: Bytes,
    /// The function that is meant, if the code is a library.
    function: Option<Rc<str>>,
    summary: OnceCell<Box<dyn Any>>,
}

impl Text {
    pub(crate) fn new(code: Bytes, function: Option<Rc<str>>) -> Text {
        Text { code, function, summary: OnceCell::new() }
    }

    /// What `summarize` makes of its outline. The first answer is kept.
    ///
    /// # Panics
    /// If that was of another type.
    pub fn summary<T: Any>(&self, summarize: fn(Option<Outline<'_>>) -> T) -> &T {
        let read = || outline::read(&self.code, self.function.as_deref());
        self.summary
            .get_or_init(|| Box::new(summarize(read())))
            .downcast_ref()
            .expect("there is one kind of summary")
    }
}
