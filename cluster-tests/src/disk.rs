//! Disk, power and clock faults for a running process: syncs and writes below one directory fail or stall, unsynced
//! data is lost, or the wall clock is skewed.
//!
//! The process runs with a C shim that is loaded before libc (`LD_PRELOAD`) and compiled with the machine's C compiler.
//! The process and the test share a small control file, through which faults are started, stopped and counted while the
//! process runs.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

const SHIM: &str = include_str!("disk/shim.c");

/// Positions in the shared file, as defined in the shim.
const SYNC_ERRNO: u64 = 0;
const SYNC_FAILS: u64 = 1;
const WRITE_ERRNO: u64 = 2;
const WRITE_FAILS: u64 = 3;
const SYNC_DELAY_MS: u64 = 4;
const SYNCS_FAILED: u64 = 5;
const WRITES_FAILED: u64 = 6;
const SYNCS_DELAYED: u64 = 7;
const CLOCK_AHEAD_S: u64 = 8;
const KEEPS: u64 = 9;
const SYNCS_SPARED: u64 = 10;
const FOLDER_AT: u64 = 512;
const SIZE: u64 = 4096;

/// Error of a failing call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A device error: EIO.
    Device,
    /// No space left: ENOSPC.
    Full,
}

/// Number of injected faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts {
    /// Number of failed syncs.
    pub syncs_failed: u64,
    /// Number of failed writes.
    pub writes_failed: u64,
    /// Number of delayed syncs.
    pub syncs_delayed: u64,
}

/// The disk below one directory, as seen by one process.
#[derive(Debug)]
pub struct Disk {
    shim: PathBuf,
    folder: PathBuf,
    path: PathBuf,
    control: File,
}

impl Disk {
    /// Creates the disk for a process that works on `dir`, which is below `work`. The shim and the control file `name` are
    /// created in `work`.
    ///
    /// # Errors
    /// There is no C compiler, or `work` cannot be written.
    pub fn new(name: &str, dir: &Path, work: &Path) -> Result<Disk, String> {
        let relative = dir.strip_prefix(work).map_err(|error| format!("{}: {error}", dir.display()))?;
        let text = |error: std::io::Error| format!("{}: {error}", work.display());
        let shim = compile_shim(work)?;
        let path = work.join(format!("{name}.disk"));
        let control = File::options().read(true).write(true).create(true).truncate(true).open(&path);
        let control = control.map_err(text)?;
        control.set_len(SIZE).map_err(text)?;
        let mut below = fs::canonicalize(work).map_err(text)?.join(relative);
        below.push("");
        control.write_all_at(below.as_os_str().as_bytes(), FOLDER_AT).map_err(text)?;
        Ok(Disk { shim, folder: dir.to_owned(), path, control })
    }

    /// Enables power cuts from the process's next start: overwritten data is saved until the next sync.
    ///
    /// # Errors
    /// The directory next to the control file cannot be created.
    pub fn keep_replaced(&self) -> std::io::Result<()> {
        fs::create_dir_all(self.replaced_data_folder())?;
        self.put(KEEPS, 1);
        Ok(())
    }

    fn replaced_data_folder(&self) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(".kept");
        name.into()
    }

    /// Simulates a power cut on the files of a killed process by undoing all writes since the last sync. A real power
    /// cut may spare some of those writes. File names are unchanged, because a file system journal preserves them.
    /// Returns the number of lost writes.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn lose_unsynced(&self) -> std::io::Result<u64> {
        let mut files = HashMap::new();
        index_by_inode(&self.folder, &mut files)?;
        let mut lost_writes = 0;
        for record in fs::read_dir(self.replaced_data_folder())? {
            let record = record?.path();
            let name = record.file_name().unwrap_or_default().to_string_lossy().into_owned();
            // A file that has been deleted needs no restoring.
            if let Some(file) = files.get(&name) {
                lost_writes += undo_writes(&fs::read(&record)?, &File::options().write(true).open(file)?)?;
            }
            fs::remove_file(record)?;
        }
        Ok(lost_writes)
    }

    /// Sets the skew of the process's wall clock in seconds; negative: behind. The monotonic clock is unaffected.
    pub fn set_clock_ahead(&self, seconds: i64) {
        self.put(CLOCK_AHEAD_S, seconds.cast_unsigned());
    }

    /// Returns the environment variables that the process needs.
    pub fn environment(&self) -> [(&'static str, OsString); 2] {
        [("LD_PRELOAD", self.shim.clone().into()), ("BANYAN_DISK_CONTROL", self.path.clone().into())]
    }

    /// Makes the next `count` syncs fail, or all of them with `u64::MAX`. Their data still reaches the page cache.
    pub fn fail_syncs(&self, failure: Failure, count: u64) {
        self.put(SYNC_FAILS, count);
        self.put(SYNC_ERRNO, failure.errno());
    }

    /// Lets `spared` syncs succeed, and makes the next one fail.
    pub fn fail_sync_after(&self, failure: Failure, spared: u64) {
        self.put(SYNCS_SPARED, spared);
        self.fail_syncs(failure, 1);
    }

    /// Makes the next `count` writes fail without writing anything, or all of them with `u64::MAX`.
    pub fn fail_writes(&self, failure: Failure, count: u64) {
        self.put(WRITE_FAILS, count);
        self.put(WRITE_ERRNO, failure.errno());
    }

    /// Delays every sync by this time.
    pub fn delay_syncs(&self, delay: Duration) {
        self.put(SYNC_DELAY_MS, u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
    }

    /// Clears all disk faults, and releases delayed syncs.
    pub fn repair(&self) {
        for place in [SYNC_ERRNO, SYNC_FAILS, SYNCS_SPARED, WRITE_ERRNO, WRITE_FAILS, SYNC_DELAY_MS] {
            self.put(place, 0);
        }
    }

    /// Returns the number of faults injected since the disk was created.
    pub fn injected(&self) -> FaultCounts {
        FaultCounts {
            syncs_failed: self.get(SYNCS_FAILED),
            writes_failed: self.get(WRITES_FAILED),
            syncs_delayed: self.get(SYNCS_DELAYED),
        }
    }

    fn put(&self, place: u64, value: u64) {
        self.control.write_all_at(&value.to_ne_bytes(), 8 * place).expect("the control file can be written");
    }

    fn get(&self, place: u64) -> u64 {
        let mut value = [0; 8];
        self.control.read_exact_at(&mut value, 8 * place).expect("the control file can be read");
        u64::from_ne_bytes(value)
    }
}

/// Indexes the regular files below a directory by the names that the shim uses: inode and creation time.
fn index_by_inode(dir: &Path, files: &mut HashMap<String, PathBuf>) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            index_by_inode(&entry.path(), files)?;
        } else if metadata.is_file() {
            let birth = metadata.created()?.duration_since(UNIX_EPOCH).map_err(std::io::Error::other)?;
            files.insert(
                format!("{}-{}-{}", metadata.ino(), birth.as_secs(), birth.subsec_nanos()),
                entry.path(),
            );
        }
    }
    Ok(())
}

/// Undoes writes in reverse order. For each write, the shim's `record` has its time, position and length, the previous
/// file size, the number of overwritten bytes, and those bytes.
fn undo_writes(record: &[u8], file: &File) -> std::io::Result<u64> {
    let mut writes = Vec::new();
    let mut rest = record;
    while let Some((head, tail)) = rest.split_first_chunk::<40>() {
        let number = |at: usize| {
            u64::from_ne_bytes(*head[8 * at..].first_chunk().expect("the header has five 8-byte numbers"))
        };
        let length = usize::try_from(number(4)).map_err(std::io::Error::other)?;
        // The process was killed while recording this write, before executing it.
        let Some((replaced, tail)) = tail.split_at_checked(length) else { break };
        writes.push((number(1), number(2), number(3), replaced));
        rest = tail;
    }
    for &(at, count, size_before, replaced) in writes.iter().rev() {
        let size = file.metadata()?.len();
        let end = (at + count).min(size);
        if size == at + count && size_before < size {
            // The write made the file longer.
            file.set_len(size_before)?;
        } else if end > at + replaced.len() as u64 {
            // The write filled a hole, which reads as zeros.
            let zeros = vec![0; usize::try_from(end - at).map_err(std::io::Error::other)? - replaced.len()];
            file.write_all_at(&zeros, at + replaced.len() as u64)?;
        }
        let length = usize::try_from(end.saturating_sub(at)).map_err(std::io::Error::other)?;
        file.write_all_at(&replaced[..replaced.len().min(length)], at)?;
    }
    Ok(writes.len() as u64)
}

impl Failure {
    fn errno(self) -> u64 {
        match self {
            Failure::Device => 5,
            Failure::Full => 28,
        }
    }
}

/// Compiles the shim into a library in `work`, once.
fn compile_shim(work: &Path) -> Result<PathBuf, String> {
    let source = work.join("disk-shim.c");
    let library = work.join("disk-shim.so");
    if !library.exists() {
        fs::write(&source, SHIM).map_err(|error| format!("{}: {error}", source.display()))?;
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o"]).arg(&library).arg(&source);
        let output = compiler.args(["-ldl"]).output().map_err(|error| format!("cc: {error}"))?;
        if !output.status.success() {
            return Err(format!("cc: {}", String::from_utf8_lossy(&output.stderr)));
        }
    }
    fs::canonicalize(&library).map_err(|error| format!("{}: {error}", library.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a disk for fault injection and its directory; `None` if this machine does not support it.
    fn disk(work: &Path) -> Option<(Disk, PathBuf)> {
        let dir = work.join("data");
        fs::create_dir(&dir).unwrap();
        let disk = Disk::new("data", &dir, work).inspect_err(|why| banyan_testkit::skip::report("cc", why));
        Some((disk.ok()?, dir))
    }

    /// Writes four bytes to a file and syncs it; returns true on success.
    fn write(disk: &Disk, file: &Path) -> bool {
        let mut command = Command::new("dd");
        command.args(["if=/dev/zero", "bs=4", "count=1", "conv=fsync", "status=none"]);
        command.arg(format!("of={}", file.display())).envs(disk.environment());
        command.output().expect("dd runs").status.success()
    }

    #[test]
    fn syncs_and_writes_below_one_directory_fail_as_often_as_configured() {
        let work = tempfile::tempdir().unwrap();
        let Some((disk, dir)) = disk(work.path()) else { return };
        let inside = dir.join("file");
        let outside = work.path().join("data.not");
        assert!(write(&disk, &inside), "no fault is active");
        disk.fail_syncs(Failure::Device, 1);
        assert!(write(&disk, &outside), "elsewhere nothing fails");
        assert!(!write(&disk, &inside) && write(&disk, &inside), "once");
        disk.fail_sync_after(Failure::Device, 1);
        assert_eq!([(); 3].map(|()| write(&disk, &inside)), [true, false, true]);
        disk.fail_writes(Failure::Full, u64::MAX);
        assert!(!write(&disk, &inside) && !write(&disk, &inside), "every time");
        disk.repair();
        disk.delay_syncs(Duration::from_millis(20));
        assert!(write(&disk, &inside));
        let injected = disk.injected();
        assert_eq!((injected.syncs_failed, injected.syncs_delayed), (2, 1));
        assert_eq!(injected.writes_failed, 2);
    }

    #[test]
    fn a_power_cut_discards_unsynced_writes() {
        let work = tempfile::tempdir().unwrap();
        let Some((disk, dir)) = disk(work.path()) else { return };
        disk.keep_replaced().unwrap();
        let file = dir.join("file");
        let write = |text: &str, at: usize, sync: bool| {
            let mut command = Command::new("dd");
            command.args(["bs=1", "conv=notrunc", "status=none", &format!("seek={at}")]);
            command.arg(format!("of={}", file.display())).envs(disk.environment());
            if sync {
                command.arg("conv=notrunc,fsync");
            }
            let from = work.path().join("text");
            fs::write(&from, text).unwrap();
            assert!(command.arg(format!("if={}", from.display())).status().unwrap().success());
        };
        write("synced", 0, true);
        write("SY", 0, false);
        write("longer", 6, false);
        write("ER", 10, false);
        assert_eq!(fs::read_to_string(&file).unwrap(), "SYncedlongER");
        assert_eq!(disk.lose_unsynced().unwrap(), 2 + 6 + 2, "dd writes byte by byte");
        assert_eq!(fs::read_to_string(&file).unwrap(), "synced");
        write("all", 3, false);
        write("!", 6, true);
        assert_eq!(disk.lose_unsynced().unwrap(), 0, "a sync covers all earlier writes");
        assert_eq!(fs::read_to_string(&file).unwrap(), "synall!");
    }

    #[test]
    fn clock_skew_affects_only_one_process() {
        let work = tempfile::tempdir().unwrap();
        let disk = match Disk::new("data", &work.path().join("data"), work.path()) {
            Ok(disk) => disk,
            Err(why) => return banyan_testkit::skip::report("cc", why),
        };
        let ahead = || {
            let output = Command::new("date").arg("+%s").envs(disk.environment()).output().unwrap();
            let process_time: i64 = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
            process_time - banyan_program::clock::now_ms() / 1_000
        };
        for wrong in [0, 600, -600] {
            disk.set_clock_ahead(wrong);
            assert!((ahead() - wrong).abs() < 60, "{wrong} s: {} s", ahead());
        }
    }
}
