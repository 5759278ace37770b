//! Generates man pages and completion scripts from the command-line definitions.

use std::fs;
use std::io;
use std::path::Path;

use clap::Command;
use clap_complete::{Shell, generate_to};

/// Directories below `/usr/share` in which shells look for completions.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions"),
    (Shell::Fish, "fish/vendor_completions.d"),
    (Shell::Zsh, "zsh/vendor-completions"),
];

/// Writes a man page for each command, and a completion script for each shell, in the layout of `/usr/share`.
///
/// # Errors
/// A file cannot be written.
pub fn write(mut command: Command, share: &Path) -> io::Result<()> {
    let name = command.get_name().to_owned();
    let pages = share.join("man/man1");
    fs::create_dir_all(&pages)?;
    clap_mangen::generate_to(without_help(command.clone()), pages)?;
    for (shell, dir) in COMPLETIONS {
        let dir = share.join(dir);
        fs::create_dir_all(&dir)?;
        let script = generate_to(shell, &mut command, &name, &dir)?;
        if shell == Shell::Bash {
            // Bash looks up the script by the name of the command.
            fs::rename(script, dir.join(&name))?;
        }
    }
    Ok(())
}

/// Returns the command without its `help` subcommands, each of which would generate a page for every other command.
fn without_help(command: Command) -> Command {
    command.disable_help_subcommand(true).mut_subcommands(without_help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_page_and_each_shell_a_script() {
        let share = tempfile::tempdir().expect("a temporary directory");
        let more = Command::new("more").about("Does more.").subcommand(Command::new("yet"));
        let command = Command::new("tool").about("Does it.").subcommand(more);
        write(command, share.path()).expect("the directory can be written");
        let read = |path: &str| {
            fs::read_to_string(share.path().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
        };
        assert!(read("man/man1/tool.1").contains("Does it."));
        assert!(read("man/man1/tool-more.1").contains("Does more."));
        let pages = fs::read_dir(share.path().join("man/man1")).expect("a directory of pages").count();
        assert_eq!(pages, 3, "tool, tool-more and tool-more-yet");
        assert!(read("bash-completion/completions/tool").contains("complete "));
        assert!(read("fish/vendor_completions.d/tool.fish").contains("complete -c tool"));
        assert!(read("zsh/vendor-completions/_tool").starts_with("#compdef tool"));
    }
}
