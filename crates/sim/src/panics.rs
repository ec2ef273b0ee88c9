//! Detects panicking tasks and busy loops. A server survives some of them; a simulation fails.

use std::cell::{Cell, RefCell};
use std::sync::Once;

thread_local! {
    static PANICKED: RefCell<Option<String>> = const { RefCell::new(None) };
    static CALLS: Cell<u64> = const { Cell::new(0) };
}

/// How often the tasks may read the clock or use the network in one tick. More calls mean a busy
/// loop: no time passes during a tick.
const CALLS_MAX: u64 = 300_000;

/// A task reads the clock or uses the network.
pub(crate) fn on_call() {
    CALLS.set(CALLS.get() + 1);
    assert!(CALLS.get() != CALLS_MAX, "a task runs in a busy loop");
}

/// A new tick begins.
pub(crate) fn on_tick() {
    CALLS.set(0);
}

/// Records the panics of this thread from now on, and lets each sync of an event loop cause one.
pub(crate) fn watch() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            PANICKED.with_borrow_mut(|first| {
                first.get_or_insert_with(|| info.to_string());
            });
            before(info);
        }));
    });
    PANICKED.set(None);
    // Every task of the simulation runs on this thread, until the test ends.
    std::mem::forget(kalda_env::blocking::Context::EventLoop.enter());
}

/// The first panic since [`watch`].
pub(crate) fn take_first() -> Option<String> {
    PANICKED.take()
}

/// # Panics
/// A task has panicked since [`watch`].
pub(crate) fn assert_none() {
    if let Some(first) = take_first() {
        panic!("a task panicked: {first}");
    }
}
