//! Tests the data manager from outside: as a worker uses it, and with disks, links and servers that misbehave.
#![expect(clippy::disallowed_methods, reason = "tests look at files as an outsider would")]

mod calls;
mod closing;
mod faults_foreign;
mod faults_hold;
mod faults_matrix;
mod faults_mix;
mod faults_panic;
mod faults_resume;
mod faults_silence;
mod faults_sources;
mod faults_start;
mod fixture;
mod headers;
mod leases;
mod limits;
mod local;
mod odd_servers;
