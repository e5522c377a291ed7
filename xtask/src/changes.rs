//! Finds the packages that have changed since the Rust tests last passed, so that `--quick` can leave out the tests
//! that would do the same again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::files;

/// The digest of each file of the project, by its path from the root.
type Digests = BTreeMap<String, u64>;

/// The project as it is now, and as it was when the tests last passed.
#[derive(Debug)]
pub(crate) struct Changes {
    now: Digests,
    passed: Option<Digests>,
    stamp: PathBuf,
}

impl Changes {
    /// Reads the project. This has to come before the build, so that a later edit counts as untested.
    pub(crate) fn read(root: &Path, target: &Path) -> Result<Changes, String> {
        let stamp = target.join("tools/passed.json");
        let passed = files::text(&stamp).and_then(|text| serde_json::from_str(&text).ok());
        Ok(Changes { now: files::digests(root)?, passed, stamp })
    }

    /// Returns the packages whose Rust code has changed. `None` means that any test may be affected: none has passed
    /// yet, or another kind of file has changed. Tests read fixtures, scripts and pages of the whole project.
    pub(crate) fn packages(&self, metadata: &Value) -> Option<BTreeSet<String>> {
        let passed = self.passed.as_ref()?;
        let changed =
            self.now.keys().chain(passed.keys()).filter(|path| self.now.get(*path) != passed.get(*path));
        changed.map(|path| package_of(path, metadata)).collect()
    }

    /// Forgets the last pass, because all tests are about to run and one of them may fail.
    pub(crate) fn forget(&self) -> Result<(), String> {
        if self.passed.is_some() { files::remove_file(&self.stamp) } else { Ok(()) }
    }

    /// Notes that the tests have passed.
    pub(crate) fn note_pass(&self) -> Result<(), String> {
        files::write(&self.stamp, &serde_json::json!(self.now).to_string())
    }
}

/// Returns the package that a file of Rust code belongs to.
fn package_of(path: &str, metadata: &Value) -> Option<String> {
    let path = Path::new(metadata.get("workspace_root")?.as_str()?).join(path);
    path.extension().filter(|extension| *extension == "rs")?;
    metadata.get("packages")?.as_array()?.iter().find_map(|package| {
        let folder = Path::new(package.get("manifest_path")?.as_str()?).parent()?;
        package.get("name")?.as_str().filter(|_| path.starts_with(folder)).map(str::to_owned)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packages(passed: Option<&[(&str, u64)]>, now: &[(&str, u64)]) -> Option<Vec<String>> {
        let digests = |files: &[(&str, u64)]| {
            files.iter().map(|(path, digest)| ((*path).to_owned(), *digest)).collect()
        };
        let metadata = serde_json::json!({"workspace_root": "/p", "packages": [
            {"name": "one", "manifest_path": "/p/crates/a/Cargo.toml"},
            {"name": "two", "manifest_path": "/p/crates/ab/Cargo.toml"},
        ]});
        let changes = Changes { now: digests(now), passed: passed.map(digests), stamp: PathBuf::new() };
        changes.packages(&metadata).map(Vec::from_iter)
    }

    const PASSED: [(&str, u64); 3] =
        [("README.md", 1), ("crates/a/src/lib.rs", 1), ("crates/ab/src/lib.rs", 1)];

    #[test]
    fn a_changed_a_new_and_a_removed_file_of_rust_name_their_package_alone() {
        let [readme, one, two] = PASSED;
        assert_eq!(packages(Some(&PASSED), &PASSED).unwrap(), [""; 0]);
        assert_eq!(packages(Some(&PASSED), &[readme, one, (two.0, 2)]).unwrap(), ["two"]);
        assert_eq!(
            packages(Some(&PASSED), &[readme, one, two, ("crates/a/tests/new.rs", 1)]).unwrap(),
            ["one"]
        );
        assert_eq!(packages(Some(&PASSED), &[readme, two]).unwrap(), ["one"]);
    }

    #[test]
    fn any_other_change_and_a_first_run_may_affect_every_test() {
        assert_eq!(packages(None, &PASSED), None);
        for path in ["README.md", "crates/a/Cargo.toml", "crates/a/tests/fixture.bin", "fuzz/target.rs"] {
            assert_eq!(packages(Some(&PASSED), &[&PASSED[..], &[(path, 2)]].concat()), None, "{path}");
        }
    }
}
