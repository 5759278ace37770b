//! A small disk that a test can fill. Requires root.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A small tmpfs mounted on a directory, which a test can fill. Dropping this value unmounts it.
#[derive(Debug)]
pub struct SmallDisk {
    folder: PathBuf,
}

impl SmallDisk {
    /// Mounts a file system of this size at `dir`, which is created.
    ///
    /// # Errors
    /// The directory cannot be created, or this machine does not permit the mount.
    pub fn new(dir: &Path, bytes: u64) -> Result<SmallDisk, String> {
        fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let size = format!("size={bytes}");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "banyan-test"]).arg(dir))?;
        Ok(SmallDisk { folder: dir.to_owned() })
    }

    /// Fills the disk until only `bytes` are free, or as far as possible.
    ///
    /// # Panics
    /// Writing fails for a reason other than a full disk.
    pub fn fill_until(&self, bytes: u64) {
        let mut filler = File::options()
            .append(true)
            .create(true)
            .open(self.filler())
            .expect("the filler file can be created");
        while let excess @ 1.. = self.free_bytes().saturating_sub(bytes) {
            let block = vec![0x5a; excess.clamp(64 << 10, 16 << 20) as usize];
            match std::io::Write::write_all(&mut filler, &block) {
                Err(error) if error.kind() == std::io::ErrorKind::StorageFull => return,
                result => result.expect("a file system in memory can be written"),
            }
        }
    }

    /// Frees the space that [`SmallDisk::fill_until`] filled.
    ///
    /// # Panics
    /// The file cannot be removed.
    pub fn free_space(&self) {
        fs::remove_file(self.filler()).expect("the filler file can be removed");
    }

    /// Changes the size of the file system so that `bytes` are free.
    ///
    /// # Panics
    /// The file system cannot be remounted.
    pub fn resize_to_leave(&self, bytes: u64) {
        let stats = rustix::fs::statvfs(&self.folder).expect("the file system is mounted");
        let options = format!("remount,size={}", (stats.f_blocks - stats.f_bfree) * stats.f_frsize + bytes);
        run(Command::new("mount").args(["-o", &options]).arg(&self.folder)).expect("a tmpfs can be resized");
    }

    fn filler(&self) -> PathBuf {
        self.folder.join("filler")
    }

    fn free_bytes(&self) -> u64 {
        let stats = rustix::fs::statvfs(&self.folder).expect("the file system is mounted");
        stats.f_bavail * stats.f_frsize
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because an exiting process may still use the file system.
        if let Err(why) = run(Command::new("umount").arg("-l").arg(&self.folder)) {
            eprintln!("failed to unmount the test file system: {why}");
        }
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}
