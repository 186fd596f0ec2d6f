//! Tests that assert how long clients wait, or which frontend answers. They run one at a time.

mod failures;
mod one_answer;
mod scale;
mod two_sites;
