//! Tests the program under `ulimit -f`: it ends with a message, and the programs that it starts end as usual.

use crate::program::{Program, descriptor};

#[test]
fn a_command_that_reaches_the_limit_says_so() {
    let program = Program::new();
    let source = program.write("source", vec![7; 2 << 20]);
    program.write("chunks.json", descriptor(1, 0, 10, &format!("file://{}", source.display())));
    assert_eq!(program.run_script("seq 100000 | $0 log append --log full --create -q > /dev/null").code, 0);
    for command in [
        "seq 1000000 | $0 log append --log log --create > /dev/null",
        "$0 log read --log full > records",
        "$0 chunk get chunks.json --allow-files",
    ] {
        let run = program.run_script(&format!("ulimit -f 512; {command}"));
        assert!((1..10).contains(&run.code) && run.stderr.contains("`ulimit -f`"), "{command}: {run:?}");
    }
}

#[test]
fn the_programs_that_it_starts_meet_the_limit_as_they_would_without_it() {
    let program = Program::with_three_chunks();
    assert_eq!(program.run_script("echo one | $0 log append --log log --create").code, 0);
    program.write("fill.sh", "head -c 3000000 /dev/zero > large; echo ended $? >&2");
    for (before, ended) in [("", "ended 153"), ("trap '' XFSZ;", "ended 1\n")] {
        for command in
            ["with trial 0..10 -- sh fill.sh", "log tail --log log --consumer c$$ --exec 'sh fill.sh'"]
        {
            let run = program.run_script(&format!("{before} ulimit -f 512; $0 {command}"));
            assert!(run.stderr.contains(ended), "{before} {command}: {run:?}");
        }
    }
}
