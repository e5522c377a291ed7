//! Checks that imports between the folders of a crate point one way. A folder counts as one module with all that is
//! in it. It must not be part of an import cycle with its sibling folders and files.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use super::rust_source::{RustSource, RustSources};

/// The path of a module. Its first word is the directory of its crate's sources.
type Module<'a> = Vec<&'a str>;

/// For each module, the siblings that it imports, each with a file that does so.
type Edges<'a> = BTreeMap<Module<'a>, BTreeMap<Module<'a>, &'a str>>;

pub(super) fn check(sources: &RustSources) -> Vec<Finding> {
    let files = sources.files.iter().filter(|file| file.path.starts_with("crates/"));
    let modules: BTreeMap<Module<'_>, &RustSource> =
        files.filter_map(|file| Some((module_of(&file.path)?, file))).collect();
    let mut edges = Edges::new();
    for (module, file) in &modules {
        let code = file.lines.iter().filter(|line| !line.is_test).map(|line| line.code.as_str());
        for path in paths(&code.collect::<Vec<_>>().join(" ")) {
            let Some(used) = resolve(module, &path, &modules) else { continue };
            let shared = module.iter().zip(used).take_while(|(one, other)| one == other).count();
            if let (Some(from), Some(to)) = (module.get(..=shared), used.get(..=shared)) {
                edges.entry(from.to_vec()).or_default().entry(to.to_vec()).or_insert(&file.path);
            }
        }
    }
    let is_folder = |module: &Module<'_>| {
        modules.keys().any(|other| other.len() > module.len() && other.starts_with(module))
    };
    let circles = edges.keys().filter(|module| is_folder(module)).filter_map(|folder| circle(folder, &edges));
    let finding = |files: Vec<&str>| {
        let first = files.first().copied().unwrap_or_default();
        Finding::file(first, format!("its folder is part of an import cycle, in {}", files.join(", ")))
    };
    circles.map(finding).collect()
}

fn module_of(path: &str) -> Option<Module<'_>> {
    let (root, file) = path.split_once("/src/")?;
    let words = file.strip_suffix(".rs")?.split('/').filter(|word| !matches!(*word, "mod" | "lib" | "main"));
    Some([root].into_iter().chain(words).collect())
}

/// Returns the paths that begin with `crate` or `super`, with braces resolved.
fn paths(code: &str) -> Vec<Vec<String>> {
    let spaced = code.replace("::", " : ").replace('{', " { ").replace('}', " } ").replace(',', " , ");
    let is_apart = |sign: char| !sign.is_alphanumeric() && !"_:{},".contains(sign);
    let mut tokens = spaced.split(is_apart).filter(|token| !token.is_empty()).peekable();
    let mut found = Vec::new();
    while let Some(first) = tokens.next() {
        if !matches!(first, "crate" | "super") || tokens.peek() != Some(&":") {
            continue;
        }
        let mut path = vec![first.to_owned()];
        let mut braces = Vec::new();
        let mut before = first;
        while let Some(token) = tokens.next_if(|next| !braces.is_empty() || before == ":" || *next == ":") {
            match token {
                ":" => {}
                "{" => braces.push(path.len()),
                "," | "}" => {
                    found.push(path.clone());
                    path.truncate(braces.last().copied().unwrap_or(0));
                    braces.truncate(braces.len().saturating_sub(usize::from(token == "}")));
                }
                word => path.push(word.to_owned()),
            }
            before = token;
        }
        found.push(path);
    }
    found
}

/// Returns the module that has the item with this path.
fn resolve<'a, 'b>(
    from: &Module<'_>,
    path: &[String],
    known: &'b BTreeMap<Module<'a>, &RustSource>,
) -> Option<&'b Module<'a>> {
    let mut item: Vec<&str> = from.clone();
    for word in path {
        match word.as_str() {
            "crate" => item.truncate(1),
            "super" => drop(item.pop()),
            word => item.push(word),
        }
    }
    known.keys().filter(|module| item.starts_with(module)).max_by_key(|module| module.len())
}

/// Returns the files of a shortest import cycle through a module.
fn circle<'a>(start: &Module<'a>, edges: &Edges<'a>) -> Option<Vec<&'a str>> {
    let mut ways = vec![(start, Vec::new())];
    let mut seen = BTreeSet::new();
    while !ways.is_empty() {
        for (module, files) in std::mem::take(&mut ways) {
            for (next, file) in edges.get(module).into_iter().flatten() {
                let files = [files.as_slice(), &[*file]].concat();
                if next == start {
                    return Some(files);
                }
                if seen.insert(next) {
                    ways.push((next, files));
                }
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Tree;

    fn findings(files: &[(&str, &str)]) -> Vec<String> {
        let paths: Vec<String> = files.iter().map(|(path, _)| format!("crates/a/src/{path}")).collect();
        let files: Vec<(&str, &str)> =
            paths.iter().zip(files).map(|(path, (_, text))| (path.as_str(), *text)).collect();
        let found = check(&RustSources::of(&Tree::of(&files)));
        found.iter().map(|finding| finding.message.replace("crates/a/src/", "")).collect()
    }

    #[test]
    fn a_folder_that_is_reached_again_through_a_file_fails() {
        let found = findings(&[
            ("lib.rs", ""),
            ("read.rs", "mod scan;"),
            ("read/scan.rs", "use crate::{ids::Id, store::{self, Store}};"),
            ("ids.rs", ""),
            ("store.rs", "fn f() { super::read::scan::all(); }"),
        ]);
        assert_eq!(found, ["its folder is part of an import cycle, in read/scan.rs, store.rs"]);
    }

    #[test]
    fn tests_comments_and_the_own_parent_make_no_circle() {
        let found = findings(&[
            ("lib.rs", "use crate::read::Reader;"),
            ("read/mod.rs", "use crate::read::scan::Scan; use crate::store::Store;"),
            ("read/scan.rs", "use super::Reader; use crate::Root;"),
            (
                "store.rs",
                "// crate::read::Reader\n#[cfg(test)]\nmod tests {\n    use crate::read::Reader;\n}\n",
            ),
        ]);
        assert_eq!(found, [""; 0]);
    }
}
