//! Records panics on any thread. `DataFusion` turns the panic of a task into various errors, which look like mistakes
//! in the query.

use std::sync::Mutex;

use crate::ipc::locked;

static FIRST_MESSAGE: Mutex<Option<String>> = Mutex::new(None);

/// Installs the panic hook. A panic is still printed to stderr, which tells the server to replace this process.
pub(crate) fn record() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        let message = panic.payload_as_str().unwrap_or("no panic message").to_owned();
        locked(&FIRST_MESSAGE).get_or_insert(message);
    }));
}

/// Takes the message of the first panic since the last call.
pub(crate) fn take_message() -> Option<String> {
    locked(&FIRST_MESSAGE).take()
}
