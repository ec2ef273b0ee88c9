//! The log of all nodes in this process. It goes to the test output, with the filter in `RUST_LOG`.

use std::io::{self, Write};
use std::sync::Mutex;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;
use tracing_subscriber::fmt::{TestWriter, layer};
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry;

static ERRORS: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Errors;

impl Write for Errors {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        ERRORS.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn init() {
    let errors = (|| Errors).with_max_level(tracing::Level::ERROR);
    let levels = std::env::var("RUST_LOG").unwrap_or_else(|_| "error".to_owned());
    let lines = layer().with_ansi(false).with_writer(TestWriter::new().and(errors));
    let _set_once = registry().with(levels.parse::<Targets>().unwrap()).with(lines).try_init();
}

/// The errors of every test so far.
pub(crate) fn errors() -> String {
    String::from_utf8(ERRORS.lock().unwrap().clone()).unwrap()
}
