//! epoll. The only descriptor that can be polled is an epoll instance.

use libc::{c_int, c_void, epoll_event, timespec};

use super::system::nanoseconds;
use crate::descriptors::Object;
use crate::state::{MS, Time, with};
use crate::{baton, epoll};

simulate! {
    fn epoll_create1(_flags: c_int) -> c_int { Ok(with(|k| k.open(Object::Epoll(Default::default()), libc::O_RDWR))) }

    fn epoll_ctl(epoll: c_int, change: c_int, fd: c_int, event: *const epoll_event) -> c_int {
        with(|k| k.change_interest(epoll, change, fd, *event)).map(|()| 0)
    }

    fn epoll_wait(fd: c_int, events: *mut epoll_event, most: c_int, milliseconds: c_int) -> c_int {
        baton::begin_round();
        let end = Time::try_from(milliseconds).map_or(baton::NEVER, |limit| with(|k| k.now) + limit * MS);
        let ready = epoll::wait(fd, end, most as usize)?;
        events.copy_from(ready.as_ptr(), ready.len());
        Ok(ready.len() as c_int)
    }

    fn ppoll(polled: *mut libc::pollfd, count: libc::nfds_t, limit: *const timespec, _signals: *const c_void) -> c_int {
        assert!(count == 1, "polling several descriptors is not simulated");
        baton::begin_round();
        let is_ready = !epoll::wait((*polled).fd, with(|k| k.now) + nanoseconds(&*limit), 1)?.is_empty();
        (*polled).revents = if is_ready { libc::POLLIN } else { 0 };
        Ok(is_ready.into())
    }
}
