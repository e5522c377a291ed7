//! Links unoptimised builds at a fixed address. Such a build has nearly a million relocations, which a
//! position-independent executable applies at each start, and the tests start the program thousands of times. Release
//! builds stay position-independent, for address space layout randomisation.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |variable, value| env::var(variable).is_ok_and(|found| found == value);
    let is_static =
        env::var("CARGO_CFG_TARGET_FEATURE").is_ok_and(|features| features.contains("crt-static"));
    if is("PROFILE", "debug") && is("OPT_LEVEL", "0") && is("CARGO_CFG_TARGET_ENV", "gnu") && !is_static {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
