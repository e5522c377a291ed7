//! Tests chunks whose files disappear and return between short commands, because of a mount, a move or a
//! backup. No file may be lost, and returned files must be noticed.

use crate::program::{Program, damage, id_of, names_in, remove_all, rename};

/// The directory of the dataset `trial`.
fn dataset_dir(program: &Program) -> std::path::PathBuf {
    let data = program.path("data");
    let name =
        names_in(&data).into_iter().find(|name| name.as_encoded_bytes().starts_with(b"dataset_id=")).unwrap();
    data.join(name)
}

fn listed(program: &Program) -> usize {
    program.run(&["chunk", "ls", "-o", "json"]).json().as_array().unwrap().len()
}

#[test]
fn a_dataset_that_was_away_for_a_while_is_back_when_its_files_are() {
    for looks in [
        &["chunk", "find", "trial", "5"][..],
        &["chunk", "verify"],
        &["chunk", "ls"],
        &["chunk", "files", "trial"],
        &["chunk", "wait", "trial", "0..10"],
    ] {
        let program = Program::with_three_chunks();
        let dir = dataset_dir(&program);
        let away = program.path("away");
        rename(&dir, &away);
        for _ in 0..3 {
            program.run(looks);
        }
        let found = program.run(&["chunk", "find", "trial", "5"]);
        assert!(found.code == 3 && found.stderr.contains("is away"), "{looks:?}: {found:?}");
        assert_eq!(listed(&program), 0, "{looks:?}");
        rename(&away, &dir);
        assert_eq!(listed(&program), 3, "{looks:?}");
        assert_eq!(program.run(&["chunk", "find", "trial", "5"]).code, 0, "{looks:?}");
        assert_eq!(program.run(&["chunk", "verify"]).stdout, "", "{looks:?}");
        assert_eq!(listed(&program), 3, "{looks:?}");
    }
}

#[test]
fn what_is_away_is_told_apart_and_can_be_forgotten() {
    let program = Program::with_three_chunks();
    remove_all(&dataset_dir(&program));
    assert_eq!(program.run(&["chunk", "verify"]).code, 5, "it is said once");
    let run = program.run(&["chunk", "ls"]);
    assert!(run.stdout.is_empty() && run.stderr.contains("3 chunks are away"), "{run:?}");
    let away = program.run(&["chunk", "ls", "--state", "away", "-o", "json"]).json();
    assert_eq!(away[0]["state"], "away");
    assert_eq!(program.run(&["chunk", "verify"]).code, 0);
    assert_eq!(program.run(&["chunk", "rm", "--dataset", "trial"]).code, 0);
    assert_eq!(program.run(&["chunk", "ls"]).stderr, "note: there are no local chunks\n");
}

#[test]
fn chunks_that_were_copied_into_a_hold_that_has_none_are_listed_and_found_at_once() {
    let program = Program::with_three_chunks();
    let dir = dataset_dir(&program);
    let away = program.path("away");
    for words in [&["chunk", "ls", "-o", "json"][..], &["chunk", "find", "trial", "5", "-o", "json"]] {
        let copied = std::process::Command::new("cp").arg("-r").args([&dir, &away]).status();
        assert!(copied.unwrap().success());
        assert_eq!(program.run(&["chunk", "rm", "--dataset", "trial"]).code, 0);
        remove_all(&dir);
        rename(&away, &dir);
        let run = program.run(words);
        assert_eq!((run.code, run.json()[0]["id"].as_str()), (0, Some(id_of(1).as_str())), "{run:?}");
    }
}

#[test]
fn a_damaged_chunk_is_put_aside_whole_also_by_the_next_start() {
    let program = Program::with_three_chunks();
    let file = program.run(&["chunk", "files", "trial", "--blocks", "0..10"]).stdout;
    damage(file.trim_end().as_ref());
    program.write(file.trim_end(), [1; 999]);
    for _ in 0..3 {
        assert_eq!(program.run(&["chunk", "find", "trial", "5"]).code, 3);
    }
    let aside = program.path("data/.quarantine");
    let names = names_in(&aside);
    assert_eq!(names.len(), 1, "{names:?}");
    assert_eq!(names_in(&aside.join(&names[0])), ["_chunk.json", "blocks.parquet"]);
    // A `find` may have begun to download the chunk again, which leaves it partial.
    let ready = program.run(&["chunk", "ls", "--state", "ready", "-o", "json"]).json();
    let ids: Vec<_> = ready.as_array().unwrap().iter().map(|chunk| chunk["id"].as_str().unwrap()).collect();
    assert_eq!(ids, [id_of(2), id_of(3)]);
}
