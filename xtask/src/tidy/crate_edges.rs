//! Checks which of our crates may depend on which. The table must have every crate. A new dependency is a
//! decision, so it must be entered here first.

use serde_json::Value;

use super::Finding;

/// Those of our crates that one crate may use.
struct Crate {
    name: &'static str,
    uses: &'static [&'static str],
    /// Crates that only its tests and benchmarks may use.
    uses_in_tests: &'static [&'static str],
}

const CRATES: &[Crate] = &[
    Crate { name: "host", uses: &[], uses_in_tests: &[] },
    Crate { name: "versioned", uses: &[], uses_in_tests: &[] },
    Crate { name: "budget", uses: &[], uses_in_tests: &[] },
    Crate { name: "connections", uses: &[], uses_in_tests: &[] },
    Crate { name: "buckets", uses: &["connections"], uses_in_tests: &[] },
    Crate {
        name: "data-manager",
        uses: &["buckets", "host", "connections", "versioned"],
        uses_in_tests: &["origin", "test-locks"],
    },
    Crate { name: "rtrans", uses: &["host", "versioned"], uses_in_tests: &["test-locks"] },
    Crate { name: "chunk-store", uses: &["buckets", "host", "rtrans", "versioned"], uses_in_tests: &[] },
    Crate { name: "fleet", uses: &["chunk-store", "host", "versioned"], uses_in_tests: &[] },
    Crate { name: "intake", uses: &[], uses_in_tests: &[] },
    Crate { name: "kafka-wire", uses: &[], uses_in_tests: &[] },
    Crate { name: "text-fields", uses: &[], uses_in_tests: &[] },
    Crate { name: "ngram-filter", uses: &[], uses_in_tests: &[] },
    Crate { name: "block-checksums", uses: &[], uses_in_tests: &[] },
    Crate { name: "schemas", uses: &["quantity"], uses_in_tests: &[] },
    Crate { name: "otlp", uses: &["intake"], uses_in_tests: &[] },
    Crate { name: "query-wire", uses: &[], uses_in_tests: &[] },
    Crate { name: "postgres-wire", uses: &["query-wire"], uses_in_tests: &[] },
    Crate { name: "engine-rows", uses: &["query-wire", "quantity"], uses_in_tests: &["host"] },
    Crate {
        name: "engine",
        uses: &["block-checksums", "engine-rows", "host", "ngram-filter", "query-wire"],
        uses_in_tests: &[],
    },
    Crate { name: "quantity", uses: &[], uses_in_tests: &[] },
    Crate { name: "object-cache", uses: &["buckets", "host"], uses_in_tests: &[] },
    Crate { name: "http-server", uses: &["host"], uses_in_tests: &[] },
    Crate { name: "s3-endpoint", uses: &["buckets", "host", "http-server"], uses_in_tests: &[] },
    Crate {
        name: "sealer",
        uses: &[
            "block-checksums",
            "budget",
            "chunk-store",
            "host",
            "ngram-filter",
            "quantity",
            "rtrans",
            "text-fields",
            "versioned",
        ],
        uses_in_tests: &[],
    },
    Crate {
        name: "chunk-worker",
        uses: &["chunk-store", "data-manager", "fleet", "host", "quantity", "rtrans"],
        uses_in_tests: &["sealer", "streams"],
    },
    Crate {
        name: "streams",
        uses: &["buckets", "budget", "chunk-store", "host", "quantity", "rtrans", "sealer", "versioned"],
        uses_in_tests: &[],
    },
    Crate { name: "origin", uses: &[], uses_in_tests: &[] },
    Crate { name: "test-locks", uses: &[], uses_in_tests: &[] },
    Crate {
        name: "cli",
        uses: &[
            "buckets",
            "budget",
            "chunk-store",
            "chunk-worker",
            "data-manager",
            "fleet",
            "host",
            "intake",
            "quantity",
            "query-wire",
            "rtrans",
            "sealer",
            "streams",
        ],
        uses_in_tests: &[],
    },
    Crate {
        name: "api",
        uses: &[
            "chunk-store",
            "chunk-worker",
            "cli",
            "data-manager",
            "fleet",
            "host",
            "intake",
            "quantity",
            "query-wire",
            "rtrans",
            "sealer",
            "streams",
        ],
        uses_in_tests: &[],
    },
    Crate {
        name: "client",
        uses: &[
            "api",
            "cli",
            "connections",
            "data-manager",
            "host",
            "intake",
            "ngram-filter",
            "quantity",
            "query-wire",
            "rtrans",
            "sealer",
            "streams",
            "text-fields",
        ],
        uses_in_tests: &[],
    },
    Crate {
        name: "server",
        uses: &[
            "api",
            "buckets",
            "budget",
            "chunk-store",
            "chunk-worker",
            "cli",
            "connections",
            "data-manager",
            "fleet",
            "host",
            "http-server",
            "intake",
            "kafka-wire",
            "object-cache",
            "otlp",
            "postgres-wire",
            "quantity",
            "query-wire",
            "rtrans",
            "s3-endpoint",
            "schemas",
            "sealer",
            "streams",
        ],
        uses_in_tests: &[],
    },
    Crate {
        name: "loghold",
        uses: &[
            "api",
            "buckets",
            "chunk-store",
            "chunk-worker",
            "cli",
            "client",
            "data-manager",
            "engine",
            "fleet",
            "host",
            "http-server",
            "object-cache",
            "quantity",
            "query-wire",
            "rtrans",
            "s3-endpoint",
            "sealer",
            "server",
            "streams",
        ],
        uses_in_tests: &["kafka-wire", "origin"],
    },
    Crate { name: "xtask", uses: &[], uses_in_tests: &[] },
];

/// Compares the table with the dependencies in `cargo metadata`.
pub(super) fn check(metadata: &Value) -> Vec<Finding> {
    let packages = list(metadata, "packages");
    let ours: Vec<&str> = packages.iter().map(|package| short(text(package, "name"))).collect();
    let mut findings = Vec::new();
    for package in packages {
        let name = short(text(package, "name"));
        let manifest = manifest_path(metadata, package);
        let Some(row) = CRATES.iter().find(|row| row.name == name) else {
            findings.push(Finding::file(
                &manifest,
                format!(
                    "`{name}` is not in the table of xtask/src/tidy/crate_edges.rs: say there what it may use"
                ),
            ));
            continue;
        };
        for dependency in list(package, "dependencies") {
            let used = short(text(dependency, "name"));
            let is_in_tests = text(dependency, "kind") == "dev";
            let is_allowed = row.uses.contains(&used) || (is_in_tests && row.uses_in_tests.contains(&used));
            if ours.contains(&used) && !is_allowed {
                findings.push(Finding::file(&manifest, format!("`{name}` must not use `{used}`")));
            }
        }
    }
    findings
}

/// Returns the name of a package without the prefix of the inner ones.
fn short(name: &str) -> &str {
    name.strip_prefix("loghold-").unwrap_or(name)
}

fn list<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn manifest_path(metadata: &Value, package: &Value) -> String {
    let path = text(package, "manifest_path");
    path.strip_prefix(text(metadata, "workspace_root")).unwrap_or(path).trim_start_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn findings(name: &str, dependencies: &Value) -> Vec<String> {
        let metadata = json!({"workspace_root": "/a", "packages": [
            {"name": name, "manifest_path": "/a/crates/x/Cargo.toml", "dependencies": dependencies},
            {"name": "host", "dependencies": []},
            {"name": "origin", "dependencies": []},
        ]});
        check(&metadata).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn edges_of_the_table_pass_and_foreign_crates_are_free() {
        let dependencies = json!([{"name": "host", "kind": null}, {"name": "serde", "kind": null}]);
        assert_eq!(findings("data-manager", &dependencies), Vec::<String>::new());
    }

    #[test]
    fn an_edge_that_is_for_tests_only_fails_in_the_product() {
        assert_eq!(
            findings("data-manager", &json!([{"name": "origin", "kind": "dev"}])),
            Vec::<String>::new()
        );
        let found = findings("data-manager", &json!([{"name": "origin", "kind": null}]));
        assert_eq!(found, ["crates/x/Cargo.toml: `data-manager` must not use `origin`"]);
    }

    #[test]
    fn an_unknown_crate_fails() {
        let found = findings("common", &json!([]));
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("`common` is not in the table"), "{found:?}");
    }

    #[test]
    fn the_two_libraries_never_meet() {
        let uses = |name: &str| CRATES.iter().find(|row| row.name == name).unwrap().uses;
        assert!(!uses("data-manager").contains(&"rtrans"));
        assert!(!uses("rtrans").contains(&"data-manager"));
    }
}
