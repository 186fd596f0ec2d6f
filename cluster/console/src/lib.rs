//! Live views of a cluster: the web console's [`server`], and [`top`] for the terminal.
//!
//! `top` shows the state that `dashboard` derives from the store's responses. The page's TypeScript is in `web/`.

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod dashboard;
pub mod server;
pub mod top;
