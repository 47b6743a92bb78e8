//! The binary `ringmaster`. All code is in the library, so that fuzz targets can use it.

#[global_allocator]
static ALLOCATOR: server::Allocator = server::Allocator;

fn main() {
    server::run(&server::take_arguments());
}
