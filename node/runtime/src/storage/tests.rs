//! Both kinds of access, on real files.

use std::fs;

use super::*;

const BOTH: [Access; 2] = [Access::Direct, Access::Buffered];

/// A path beside the test program, because the folder for temporary files may be in memory.
fn path(name: &str) -> PathBuf {
    std::env::current_exe().unwrap().with_file_name(format!("storage-{}-{name}", std::process::id()))
}

fn write(storage: &Storage, path: &Path, access: Access, content: &[u8]) -> io::Result<()> {
    block_on(async {
        let mut writer = storage.create(path, access, true)?;
        for piece in content.chunks(700_001) {
            writer.write(&mut piece.to_vec()).await?;
        }
        writer.finish().await
    })
}

fn read(storage: &Storage, path: &Path, access: Access, len: usize) -> Vec<u8> {
    let mut reader = storage.read(path, File::open(path).unwrap(), len as u64, access).unwrap();
    let (mut all, mut piece) = (Vec::new(), Vec::new());
    loop {
        block_on(reader.read(&mut piece)).unwrap();
        if piece.is_empty() {
            return all;
        }
        all.extend_from_slice(&piece);
    }
}

#[test]
fn files_of_any_length_are_read_as_they_were_written() {
    let (storage, path) = (Storage::default(), path("lengths"));
    for (access, len) in
        BOTH.into_iter().flat_map(|one| [0, 1, 4096, CHUNK, 9 * CHUNK + 5].map(|len| (one, len)))
    {
        let content: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
        write(&storage, &path, access, &content).unwrap();
        assert!(fs::read(&path).unwrap() == content, "{access:?}, {len} bytes");
        assert!(read(&storage, &path, access, len + 2 * CHUNK) == content, "{access:?}, {len} bytes");
        assert!(read(&storage, &path, access, len / 2) == content[..len / 2], "{access:?}, {len} bytes");
    }
    fs::remove_file(path).unwrap();
}

/// The number of pages of a file that are in the page cache.
fn cached_pages(path: &Path) -> usize {
    let file = File::open(path).unwrap();
    let len = file.metadata().unwrap().len() as usize;
    // No page is smaller.
    let mut pages = vec![0; len.div_ceil(4096)];
    // SAFETY: the mapping is new and is not read, and `pages` has a byte for each of its pages.
    unsafe {
        let map =
            libc::mmap(std::ptr::null_mut(), len, libc::PROT_READ, libc::MAP_SHARED, file.as_raw_fd(), 0);
        assert_eq!([libc::mincore(map, len, pages.as_mut_ptr()), libc::munmap(map, len)], [0, 0]);
    }
    pages.iter().filter(|page| **page & 1 == 1).count()
}

#[test]
fn a_file_does_not_stay_in_the_page_cache() {
    let (storage, path, content) = (Storage::default(), path("cache"), vec![7; 10 * CHUNK + 1]);
    for access in BOTH {
        write(&storage, &path, access, &content).unwrap();
        assert!(cached_pages(&path) < 100, "written with {access:?}");
        assert!(fs::read(&path).unwrap() == content && cached_pages(&path) > 100);
        read(&storage, &path, access, content.len());
        assert!(cached_pages(&path) < 100, "read with {access:?}");
    }
    fs::remove_file(path).unwrap();
}

/// Glommio's executor can miss a wake-up.
#[test]
fn many_short_transfers_of_several_threads_all_end() {
    let storage = &Storage::default();
    std::thread::scope(|scope| {
        for thread in 0..3u8 {
            scope.spawn(move || {
                let path = path(&format!("many-{thread}"));
                write(storage, &path, Access::Direct, &[thread; 5000]).unwrap();
                for _ in 0..200 {
                    drop(storage.read(&path, File::open(&path).unwrap(), 5000, Access::Direct));
                    assert_eq!(read(storage, &path, Access::Direct, 5000), [thread; 5000]);
                }
                fs::remove_file(path).unwrap();
            });
        }
    });
}

#[test]
fn a_file_may_be_removed_while_it_is_written() {
    let (storage, path) = (Storage::default(), path("removed"));
    let writer = storage.create(&path, Access::Direct, false).unwrap();
    fs::remove_file(&path).unwrap();
    block_on(writer.finish()).unwrap();
}

#[test]
fn a_failed_write_has_the_error_of_the_system() {
    for access in BOTH {
        let error = write(&Storage::default(), Path::new("/dev/full"), access, b"x").unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
    }
}
