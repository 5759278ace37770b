//! Information about the host, as reported by the kernel.
//!
//! This module uses system calls, because a service with `ProcSubset=pid` sees only the per-process files in `/proc`.

use rustix::system::{sysinfo, uname};

/// Returns the host name.
pub fn host_name() -> String {
    uname().nodename().to_string_lossy().into_owned()
}

/// Returns the total memory in bytes.
pub fn memory_bytes() -> u64 {
    let system = sysinfo();
    u64::from(system.mem_unit).saturating_mul(system.totalram)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, path::Path};

    #[test]
    fn system_calls_agree_with_the_proc_files() {
        let read = |file: &str| fs::read_to_string(file).unwrap();
        assert_eq!(host_name(), read("/proc/sys/kernel/hostname").trim());
        let total = read("/proc/meminfo").split_whitespace().nth(1).map(str::to_owned);
        assert_eq!(total, Some((memory_bytes() >> 10).to_string()));
    }

    /// Returns the `/proc` files that the sources refer to, except per-process files.
    fn hidden_files(path: &Path) -> Vec<String> {
        if path.is_dir() {
            let entries = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
            return entries.flat_map(|path| hidden_files(&path)).collect();
        }
        let is_source = path.extension().is_some_and(|extension| extension == "rs");
        if !is_source || path.ends_with("program/src/machine.rs") {
            return Vec::new();
        }
        let text = fs::read_to_string(path).unwrap();
        let files = text.split("\"/proc/").skip(1).filter_map(|rest| rest.split('"').next());
        let is_of_process = |file: &str| ["self/", "thread-self/", "{"].iter().any(|of| file.starts_with(of));
        files.filter(|file| !is_of_process(file)).map(|file| format!("{}: {file}", path.display())).collect()
    }

    #[test]
    fn no_binary_reads_proc_files_that_are_hidden_from_a_service() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let sources = fs::read_dir(crates).unwrap().map(|entry| entry.unwrap().path().join("src"));
        let sources = sources.filter(|dir| dir.is_dir()).chain([crates.with_file_name("src")]);
        let found: Vec<String> = sources.flat_map(|dir| hidden_files(&dir)).collect();
        assert!(found.is_empty(), "{found:#?}");
    }
}
