//! The counting allocator as the global one, which needs a program of its own.

use std::hint::black_box;

use runtime::allocator::{Allocator, bytes_of, measure_allocation};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

#[test]
fn a_buffer_has_the_bytes_that_were_counted_for_it() {
    for len in [0, 1, 100, 5000, runtime::mapped::MIN + 1] {
        let (buffer, counted) = measure_allocation(|| black_box(Vec::<u8>::with_capacity(black_box(len))));
        assert!(counted >= len as isize);
        assert_eq!(bytes_of(&buffer), counted);
    }
}
