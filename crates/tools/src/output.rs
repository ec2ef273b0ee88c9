//! Buffered standard output. Write errors are returned; a closed pipe ends the tool.

use std::io::{self, BufWriter, StdoutLock, Write};

/// Moves the cursor to the top left corner and clears what follows.
pub const CLEAR: &str = "\x1b[H\x1b[J";

/// The size of the output buffer.
const BUFFER_BYTES: usize = 64 * 1024;

/// The standard output.
pub type Output = BufWriter<StdoutLock<'static>>;

/// Locks the standard output.
pub fn stdout() -> Output {
    BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock())
}

/// Writes one line and flushes it.
pub fn print_line(line: &str) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(line.as_bytes())?;
    output.write_all(b"\n")?;
    output.flush()
}

/// Writes a line to the standard error, like `eprintln!`, but without a panic if it is closed.
#[macro_export]
macro_rules! complain {
    ($($message:tt)*) => {
        $crate::output::to_stderr(format_args!($($message)*))
    };
}
pub use crate::complain;

/// See [`complain`].
pub fn to_stderr(message: std::fmt::Arguments<'_>) {
    // An error of the standard error cannot be reported.
    let _ = writeln!(io::stderr(), "{message}");
}

/// Asks a person a question, and returns whether the answer is yes.
pub(crate) fn is_agreed(question: &str) -> std::io::Result<bool> {
    complain!("{question} (y/n)");
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(matches!(line.trim().to_lowercase().as_str(), "y" | "yes"))
}
