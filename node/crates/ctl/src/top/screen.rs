//! The terminal in full-screen mode, which is restored when the view closes for any reason.

use ratatui_core::terminal::{Frame, Terminal};
use ratatui_termion::{
    TermionBackend,
    termion::{
        cursor::Show,
        event::Key,
        get_tty,
        input::TermRead,
        raw::{IntoRawMode, RawTerminal},
        screen::{ToAlternateScreen, ToMainScreen},
    },
};
use std::{
    io::{self, Stdout, Write},
    panic,
    sync::Arc,
    thread,
};
use tokio::sync::mpsc;

pub(super) struct Screen {
    terminal: Terminal<TermionBackend<Stdout>>,
    /// Restores the terminal; dropped last.
    _taken: RawMode,
}

struct RawMode(Arc<RawTerminal<Stdout>>);

impl Screen {
    pub(super) fn take() -> io::Result<Screen> {
        let raw_mode = RawMode(Arc::new(io::stdout().into_raw_mode()?));
        let raw = raw_mode.0.clone();
        let before = panic::take_hook();
        // Restore the terminal first, or the panic message would vanish with the alternate screen.
        panic::set_hook(Box::new(move |panic| {
            restore_terminal(&raw);
            before(panic);
        }));
        write!(io::stdout(), "{ToAlternateScreen}")?;
        Ok(Screen { terminal: Terminal::new(TermionBackend::new(io::stdout()))?, _taken: raw_mode })
    }

    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        self.terminal.draw(draw).map(drop)
    }

    /// Clears the screen to force a full redraw.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        let size = self.terminal.size()?;
        self.terminal.resize(size.into())
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        restore_terminal(&self.0);
    }
}

fn restore_terminal(raw: &RawTerminal<Stdout>) {
    let mut stdout = io::stdout();
    // Ignore errors: a terminal that is not writable has been closed.
    let _ = write!(stdout, "{ToMainScreen}{Show}").and_then(|()| stdout.flush());
    let _ = raw.suspend_raw_mode();
}

/// Returns the key presses, read by a thread that runs until the process exits.
pub(super) fn keys() -> io::Result<mpsc::Receiver<Key>> {
    let (tty, (sender, keys)) = (get_tty()?, mpsc::channel(16));
    thread::spawn(move || tty.keys().map_while(Result::ok).try_for_each(|key| sender.blocking_send(key)));
    Ok(keys)
}
