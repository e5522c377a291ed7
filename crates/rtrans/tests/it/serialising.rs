//! Tests public types with serde.
#![cfg(feature = "serde")]

use host::Clock;
use host::sim::SimDisk;
use rtrans::{Log, Options, Record, TransId, TypeNo};
use serde_json::{from_str, json, to_string, to_value};

#[test]
fn a_record_comes_back_and_what_is_told_of_a_log_is_plain() {
    let sim = SimDisk::new(1);
    let log = Log::open_on(&sim.disk(), &Clock::system(), Options::default()).unwrap();
    let id = log.append(TypeNo(7), b"hello").unwrap();
    let record = log.read(id).unwrap().unwrap();
    assert_eq!(from_str::<Record>(&to_string(&record).unwrap()).unwrap(), record);
    assert_eq!(to_value(id).unwrap(), json!(1));
    assert!(from_str::<TransId>("0").is_err());

    drop(log.consumer("backend").unwrap());
    assert_eq!(
        to_value(log.consumers().unwrap()).unwrap(),
        json!([{"name": "backend", "position": null, "lag": 1}])
    );
    log.consumer("backend").unwrap().commit(id).unwrap();
    let told = json!([{"name": "backend", "position": 1, "lag": 0}]);
    assert_eq!(to_value(log.consumers().unwrap()).unwrap(), told);
    let metrics = to_value(log.metrics()).unwrap();
    assert!(metrics["records"] == 1 && metrics["scheduling"].is_string(), "{metrics}");
    assert!(to_value(log.parameters()).unwrap()["format_version"].is_u64());
}
