//! Tests the data manager by its public API. They are one program, because each further one takes seconds to build.
#![cfg(test)]

mod hold;
mod model;
mod serialising;
mod sources;
