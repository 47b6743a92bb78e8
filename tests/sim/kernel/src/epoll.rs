//! epoll with level-triggered events.

use std::collections::VecDeque;

use libc::{c_int, epoll_event};

use crate::Result;
use crate::baton::{self, Waiter};
use crate::descriptors::Object;
use crate::state::{Kernel, Time, with};

/// A registered descriptor. It holds no reference to its open file.
#[derive(Clone, Copy)]
pub struct Interest {
    fd: c_int,
    file: usize,
    event: epoll_event,
}

impl Kernel {
    fn interests(&mut self, epoll: c_int) -> Result<&mut VecDeque<Interest>> {
        let file = self.file(epoll)?;
        if let Object::Epoll(interests) = &mut self.files[file].object {
            Ok(interests)
        } else {
            Err(libc::EINVAL)
        }
    }

    /// `epoll_ctl`.
    pub fn change_interest(
        &mut self,
        epoll: c_int,
        change: c_int,
        fd: c_int,
        event: epoll_event,
    ) -> Result<()> {
        let (file, interests) = (self.file(fd)?, self.interests(epoll)?);
        match (change, interests.iter().position(|it| (it.fd, it.file) == (fd, file))) {
            (libc::EPOLL_CTL_ADD, None) => interests.push_back(Interest { fd, file, event }),
            (libc::EPOLL_CTL_ADD, Some(_)) => return Err(libc::EEXIST),
            (_, None) => return Err(libc::ENOENT),
            (libc::EPOLL_CTL_MOD, Some(at)) => interests[at].event = event,
            (_, Some(at)) => _ = interests.remove(at),
        }
        Ok(())
    }

    /// The interests that are ready, with their events. If there are none, the running thread is woken by the next.
    fn ready_interests(&mut self, epoll: c_int) -> Result<Vec<Interest>> {
        let (mut ready, all) = (Vec::new(), self.interests(epoll)?.clone());
        for &Interest { fd, file, event } in &all {
            // Linux would forget it, or go on reporting it if the file has another descriptor.
            assert!(self.file(fd) == Ok(file), "the descriptor {fd} was closed while epoll watches it");
            let found =
                |(flag, writes): (c_int, bool)| if self.is_ready(file, writes) { flag as u32 } else { 0 };
            let events = event.events & (found((libc::EPOLLIN, false)) | found((libc::EPOLLOUT, true)));
            ready.extend((events != 0).then_some(Interest {
                fd,
                file,
                event: epoll_event { events, ..event },
            }));
        }
        if ready.is_empty() {
            all.iter().for_each(|interest| self.watch(interest.file, Waiter::Thread(self.schedule.current)));
        }
        Ok(ready)
    }
}

/// Waits until an interest is ready or until `end`. Returns at most `most` events. Their interests then come last.
pub fn wait(epoll: c_int, end: Time, most: usize) -> Result<Vec<epoll_event>> {
    loop {
        let mut ready = with(|k| k.ready_interests(epoll))?;
        if ready.is_empty() && with(|k| k.now) < end {
            baton::wait(end);
            continue;
        }
        return with(|k| {
            ready.truncate(most.min(k.hardware.ring_entries as usize));
            let is_reported = |interest: &Interest| ready.iter().any(|it| it.fd == interest.fd);
            k.interests(epoll)?.make_contiguous().sort_by_key(is_reported);
            Ok(ready.iter().map(|interest| interest.event).collect())
        });
    }
}
