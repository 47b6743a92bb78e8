//! The binary `ringmaster`. All code is in the library, so that fuzz targets can use it.

#[global_allocator]
static ALLOCATOR: server::Allocator = server::Allocator;

fn main() {
    let args: Vec<String> =
        std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect();
    server::run(&args);
}
