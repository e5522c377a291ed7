"""Makes the system calls of `log append` fail, one after the other. Each disk call fails with EIO and with
ENOSPC.

Printed records must be there and no others, and the log must still accept appends.
"""

import os
import shutil
import signal
import subprocess

import pytest

from hold import number_of, repetitions
from log_program import LogProgram, check_prefix, ids_in
from system_calls import begun, begun_by_all, numbered

# The number of failures of each kind. A run makes some hundreds of calls.
CASES = number_of("LOGHOLD_CALL_FAULTS", repetitions(10, 25))
CALLS = "pwrite64 pread64 fdatasync fsync ftruncate fallocate mkdirat renameat2 unlinkat flock sync_file_range".split()
FORMATS = {
    "format-1": ["--format-version", "1", "--index-num-per-file", "4", "--index-file-num-per-dir", "2"],
    "format-2": ["--max-size-data-file", "16384"],
}
RECORDS = [b"record %d " % number + b"x" * 1500 for number in range(24)]


def append_one_by_one(log, before):
    """Appends each record after the previous one is durable. Returns the exit code, the printed ids and
    stderr."""
    running = log.start("append", before=before)
    for number, record in enumerate(RECORDS):
        try:
            running.put(record + b"\n")
        except OSError:
            break
        running.wait_lines(number + 1)
    try:
        running.process.stdin.close()
    except OSError:
        pass
    code = running.ended()
    return code, ids_in(b"\n".join(running.lines())), running.errors


def fail_calls(binary, place, strace, dice, parameters, error, times):
    """Makes some of the calls fail, and returns how many failures were reported. `times` has the suffixes by
    which strace fails a call once or from then on. Each failure must happen, unless no thread makes that many
    calls."""
    log = LogProgram(binary, place / "log")

    def append(call, when):
        shutil.rmtree(log.directory, ignore_errors=True)
        log.run("init", *parameters)
        log.append([b"before"])
        return append_one_by_one(log, strace(call, f"error={error}", when, place / "trace", ",".join(CALLS)))

    # No run makes this many calls, so nothing fails.
    assert append("fsync", 60000)[0] == 0
    trace, came, failed = (place / "trace").read_text(), 0, 0
    assert begun_by_all(trace, "pwrite64") > len(RECORDS) and begun_by_all(trace, "fdatasync") >= len(RECORDS)
    # This covers each call of each thread. Some numbers match calls of two threads.
    numbers = [(call, number) for call in CALLS for number in range(1, begun(trace, call) + 1)]
    cases = [(call, number, more) for call, number in numbers for more in times]
    for call, number, more in dice.sample(cases, min(CASES, len(cases))):
        code, printed, said = append(call, f"{number}{more}")
        what = f"{call} number {number}{more} fails with {error}: exit {code}, {len(printed)} printed\n{said}"
        trace = (place / "trace").read_text()
        has_come = "(INJECTED)" in trace
        # The threads may share the calls differently in each run. Then none may reach this number.
        assert has_come or begun(trace, call) < number, f"it never came: {what}"
        assert has_come or code == 0, f"without a failure: {what}"
        came += has_come
        if code == 127 and "shared libraries" in said:
            # The program was not even loaded.
            continue
        assert code in (0, 1, 7) and "panicked" not in said, what
        assert code == 0 or "error:" in said, what
        assert code != 0 or len(printed) == len(RECORDS), what
        failed += code != 0
        check_prefix(log.ids(), [1, *printed])
        records = log.records()
        assert records == [b"before", *RECORDS][: len(records)], what
        assert [one for one in log.check() if one["severity"] == "damage"] == [], what
        # Readers do not get a record whose commit has failed until the next start has made it durable.
        [after] = log.append([b"after"])
        assert len(records) < after <= len(records) + 1 + (code != 0), what
        assert log.records() == [*[b"before", *RECORDS][: after - 1], b"after"], what
    tried = min(CASES, len(cases))
    print(f"{came} of {tried} failures came, {failed} were told, of {len(cases)} that there may be")
    assert 2 * came >= tried, f"only {came} of {tried} failures came"
    return failed


@pytest.mark.parametrize("error", ["EIO", "ENOSPC"])
@pytest.mark.parametrize("parameters", FORMATS.values(), ids=FORMATS)
def test_a_call_that_fails_loses_nothing_that_was_printed_and_the_log_goes_on(binary, place, strace, dice, parameters, error):
    # One failure, and then every call from this one on.
    failed = fail_calls(binary, place, strace, dice, parameters, error, ("", "+"))
    assert failed > 0, "no failure was told"


@pytest.mark.parametrize("parameters", FORMATS.values(), ids=FORMATS)
def test_a_call_that_a_signal_interrupts_is_made_again(binary, place, strace, dice, parameters):
    failed = fail_calls(binary, place, strace, dice, parameters, "EINTR", ("",))
    assert failed == 0, "an interrupted call is no failure"


@pytest.mark.parametrize("parameters", FORMATS.values(), ids=FORMATS)
def test_a_kill_at_any_call_and_at_any_call_of_the_start_after_it_takes_nothing_that_was_printed(binary, place, strace, dice, parameters):
    log = LogProgram(binary, place / "log")
    log.run("init", *parameters)
    assert append_one_by_one(log, strace("fsync", "error=EIO", 60000, place / "trace", ",".join(CALLS)))[0] == 0
    trace = (place / "trace").read_text()
    cases = [(call, number) for call in CALLS for number in range(1, begun(trace, call) + 1)]
    killed = 0
    for call, number in dice.sample(cases, min(CASES, len(cases))):
        shutil.rmtree(log.directory, ignore_errors=True)
        log.run("init", *parameters)
        code, printed, _ = append_one_by_one(log, strace(call, "signal=KILL", number))
        killed += code == -signal.SIGKILL
        # A start makes fewer calls of each kind than this. A kill after the start hits the append.
        again = dice.choice(CALLS)
        log.run("append", stdin=b"again\n", code=None, before=strace(again, "signal=KILL", dice.randint(1, 12)))
        what = f"killed at {call} number {number}, then at a {again}"
        records = log.records()
        check_prefix(log.ids(), printed)
        assert len(records) >= len(printed), what
        assert [record for record in records if record != b"again"] == RECORDS[: len(records) - (b"again" in records)], what
        assert [one for one in log.check() if one["severity"] == "damage"] == [], what
        assert log.append([b"after"]) == [len(records) + 1], what
    print(f"{killed} of {min(CASES, len(cases))} kills came, of {len(cases)} that there may be")
    assert killed > 0, "no kill came"


def end_by_signal(log, inject):
    """Appends records one by one, and sends SIGTERM. Calls fail from that moment on. Returns the exit code
    and the printed ids."""
    running = log.start("append")
    for number, record in enumerate(RECORDS):
        running.put(record + b"\n")
        running.wait_lines(number + 1)
    with subprocess.Popen([*inject, "-p", str(running.pid)], stderr=subprocess.PIPE) as tracer:
        # Calls are counted from here on.
        said = tracer.stderr.readline()
        assert b"attached" in said, said
        running.process.send_signal(signal.SIGTERM)
        code = running.ended()
    return code, ids_in(b"\n".join(running.lines()))


@pytest.mark.parametrize("parameters", FORMATS.values(), ids=FORMATS)
def test_a_kill_at_any_call_of_an_orderly_end_takes_nothing_that_was_printed(binary, place, strace, parameters):
    log = LogProgram(binary, place / "log")
    calls = [*CALLS, "close", "munmap"]
    wanted = [b"before", *RECORDS]

    def run(call, what, when):
        shutil.rmtree(log.directory, ignore_errors=True)
        log.run("init", *parameters)
        log.append([b"before"])
        return end_by_signal(log, strace(call, what, when, place / "trace", ",".join(calls)))

    code, printed = run("fsync", "error=EIO", 60000)
    assert code == 143 and len(printed) == len(RECORDS)
    trace = (place / "trace").read_text()
    cases = [(call, when) for call in calls for when in range(1, begun(trace, call) + 1)]
    assert {"pwrite64", "fdatasync"} <= {call for call, _ in cases}, f"it ends without telling so durably: {cases}"
    # Other threads close their files while the process ends, and get more or less far with that in each run.
    ending = next(line.split()[0] for line in reversed(trace.splitlines()) if " fdatasync(" in line)
    own = set(numbered("\n".join(line for line in trace.splitlines() if line.startswith(f"{ending} "))))
    killed = set()
    for call, when in cases:
        code, printed = run(call, "signal=KILL", when)
        what = f"killed at {call} number {when} of {cases}: exit {code}"
        killed |= {(call, when)} if code == -signal.SIGKILL else set()
        assert len(printed) == len(RECORDS), what
        assert log.records() == wanted, what
        assert log.check() == [], what
        assert log.append([b"after"]) == [len(wanted) + 1], what
        assert log.records() == [*wanted, b"after"], what
    print(f"{len(killed)} of {len(cases)} kills came, and {len(killed & own)} of {len(own)} in the thread that ends the log")
    assert 2 * len(killed & own) >= len(own), "the kills miss the end"
    assert {("pwrite64", 1), ("fdatasync", 1)} <= killed


def test_a_start_that_gets_no_thread_to_help_it_reads_a_large_file_alone(binary, place, strace):
    if len(os.sched_getaffinity(0)) < 2:
        pytest.skip("with one core there is no help at a start")
    log = LogProgram(binary, place / "log")
    # The first files are short, and these records fill much of the first long one.
    wanted = [b"%d " % number + b"x" * 20000 for number in range(850)]
    log.append(wanted, "--create", "--durability", "os")
    # Killed before it could mark the log as closed.
    log.run("append", stdin=b"last\n", code=None, before=strace("write", "signal=KILL", 1))
    for when, code in (("1", 0), ("1+", 1)):
        run = log.run("trim", "--before", 1, code=None, before=strace("clone3", "error=EAGAIN", when, place / "trace"))
        trace = (place / "trace").read_text()
        assert "INJECTED" in trace and run.code == code and "panicked" not in run.stderr, f"{when}: {run}"
        assert log.records() in ([*wanted, b"last"], wanted)
    assert "rtrans" in run.stderr or "Resource temporarily unavailable" in run.stderr, run
