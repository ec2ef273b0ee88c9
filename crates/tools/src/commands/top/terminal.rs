//! The terminal of `top`: its height, and keys that work without Enter.

use std::io::{IsTerminal as _, Read as _};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// The number of lines, if the standard output is a terminal.
pub(super) fn height() -> Option<usize> {
    let size = tcgetwinsize(std::io::stdout()).ok()?;
    Some(usize::from(size.ws_row)).filter(|rows| *rows > 0)
}

/// The keys that the user presses. The terminal gets its settings back at the end.
pub(super) struct Keys {
    before: Option<Termios>,
    pressed: UnboundedReceiver<u8>,
}

impl Keys {
    pub(super) fn listen() -> Self {
        let (sender, pressed) = unbounded_channel();
        let stdin = std::io::stdin();
        let is_watched = stdin.is_terminal() && std::io::stdout().is_terminal();
        let before = is_watched.then(|| tcgetattr(&stdin).ok()).flatten();
        if let Some(before) = &before {
            let mut single = before.clone();
            single.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            // Without it, a key needs Enter.
            let _ = tcsetattr(&stdin, OptionalActions::Now, &single);
            std::thread::spawn(move || {
                for key in std::io::stdin().lock().bytes().map_while(Result::ok) {
                    if sender.send(key).is_err() {
                        return;
                    }
                }
            });
        }
        Self { before, pressed }
    }

    /// The next key. Without a terminal there is never one.
    pub(super) async fn next(&mut self) -> u8 {
        match self.pressed.recv().await {
            Some(key) => key,
            None => std::future::pending().await,
        }
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            // The terminal may be gone.
            let _ = tcsetattr(std::io::stdin(), OptionalActions::Now, before);
        }
    }
}
