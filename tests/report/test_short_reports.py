"""By default a failure fits one screen, and -v has the rest of the same story."""

import json
import re
import traceback
from pathlib import Path

import msgspec
import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, operation, unique
from killpoint.cli import main
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Compose, Converges, Linearizable, Refusal, Register, Specification, verdict_of
from killpoint.properties.consistency import SessionGuarantee
from killpoint.properties.history import Complete, History, Invoke, Outcome
from killpoint.report.failures.fitting import WIDTH, fit_lines, wrap_line
from killpoint.report.failures.sections import fit_violation
from killpoint.report.failures.story import SourceLine, Story, StoryRow
from killpoint.report.failures.timeline import fit_timeline
from killpoint.report.formatting import clean, clean_rows
from killpoint.sim import codec
from killpoint.sim.faults import Kill
from killpoint.sim.session import run

pytestmark = pytest.mark.usefixtures("short_reports")


async def forget(host):
    value = None
    while True:
        message = await host.receive()
        print("handling", message.body, "at length " * 20)
        if message.body != "read":
            value = message.body
        message.reply(value)


class Forgetful(Scenario):
    hosts = dict.fromkeys(["db"], forget)
    tolerates = 1
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("db", value, timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("db", "read", timeout=1.0)


def make_unshrunk():
    actions = []
    for second in range(15):
        actions += [Call(second + 0.1, "c1", "write", {"value": 1000 + second}), Inject(second + 0.5, Kill(target="db", duration=0.1))]
    return Schedule(f"{__file__}:Forgetful", 0, actions=(*actions, Call(15.0, "c1", "read")))


def explain_programs(programs, *checks):
    class Programs(Scenario):
        hosts = programs
        run_for = 1.0
        properties = checks

    return explain_failure(run(Schedule("programs", 0), Programs), Programs)


@pytest.mark.medium
def test_a_replay_is_short_and_v_has_the_rest(tmp_path, capsys):
    path = tmp_path / "failure.json"
    codec.write(path, make_unshrunk())
    assert main(["replay", str(path)]) == 1
    short = capsys.readouterr().out
    assert main(["replay", str(path), "-v"]) == 1
    full = capsys.readouterr().out
    assert len(short.splitlines()) <= 40 < len(full.splitlines())
    assert max(len(line) for line in short.splitlines() if not line.startswith("Ask:")) <= WIDTH
    assert "Timeline, from" in full
    assert "Timeline, from" not in short
    assert "value None -> 1014  [forget]" in short
    assert "14.600 s    db  restarts" in short
    assert "more actions (-v shows all)" in short


@pytest.mark.parametrize("room", [3, 4, 5, 6])
def test_the_decisive_operation_is_kept_among_concurrent_ones(room):
    writes = [Call(0.1 * step, "c1", "write", {"value": step % 2}) for step in range(1, 6)]  # repeated values need the search
    concurrent = Call(1.0, "c1", "read"), Call(1.0005, "c2", "write", {"value": 8}), Call(1.0005, "c3", "write", {"value": 9})
    schedule = Schedule("forgetful", 0, actions=(*writes, Inject(0.7, Kill(target="db", duration=0.1)), *concurrent))
    _reason, *rows = fit_violation(run(schedule, Forgetful), room)
    assert len(rows) <= room
    assert "cannot be placed" in "".join(rows)
    assert "(-v shows all)" in "".join(rows)


def test_a_cycle_keeps_its_conclusion():
    class Sessions(Forgetful):
        properties = (SessionGuarantee(),)

    actions = Call(0.1, "c1", "write", {"value": 1}), Inject(0.7, Kill(target="db", duration=0.1)), Call(1.0, "c1", "read")
    record = run(Schedule("sessions", 0, actions=actions), Sessions)
    assert fit_violation(record, 3)[-1].strip() == record.failure.evidence.lines[-1]


def test_a_list_of_operations_does_not_displace_the_explanation():
    record = run(make_unshrunk(), Forgetful)
    operations = tuple(one.id for one in record.history.operations)
    evidence = msgspec.structs.replace(record.failure.evidence, lines=("a detail", "the explanation"), operations=operations)
    verdict = msgspec.structs.replace(record.failure, evidence=evidence)
    assert fit_violation(msgspec.structs.replace(record, verdicts=(verdict,)), 3)[-1] == "    the explanation"


@pytest.mark.medium
def test_a_write_is_attributed_to_its_own_message_and_not_to_the_previous_one():
    async def log_and_forget(host):
        with Path("log").open("ab", buffering=0) as log:  # noqa: ASYNC230
            while True:
                message = await host.receive()
                log.write(str(message.body).encode())
                message.reply(None)

    class Logging(Forgetful):
        hosts = dict.fromkeys(["db"], log_and_forget)

    actions = Call(0.1, "c1", "write", {"value": 1000}), Call(0.105, "c1", "write", {"value": 2000}), Call(0.2, "c1", "read")
    story = explain_failure(run(Schedule("logging", 0, actions=actions), Logging), Logging).story
    assert [row.reaction for row in story.rows if row.host == "db" and "2000" in row.text] == ["on c1's 2000"]


@pytest.mark.medium
def test_hosts_that_do_the_same_share_a_row():
    async def node(host):
        await trio.sleep(host.random.random())
        host.observe(view="alone" if host.name == "n3" else "together")
        await trio.sleep_forever()

    rows = explain_programs({f"n{number}": node for number in range(1, 10)}, Converges("view")).story.rows
    assert [len(row.others) for row in rows if "together" in row.text] == [6, 0], "the marked row stays apart"
    assert [row.host for row in rows if "alone" in row.text] == ["n3"]


@pytest.mark.medium
def test_the_changes_before_a_crash_are_in_their_order():
    data = {}

    async def store(_host):
        nonlocal data
        data = {"key": "new"}
        await trio.sleep(0.5)
        del data["key"]
        data["key"] = "old"
        await trio.sleep(0.1)
        raise ValueError

    text = "\n".join(row.summarize() for row in explain_programs({"a": store}).story.rows)
    assert "data loses {'key': 'new'}\ndata['key'] = 'old'\ncrashes" in text


@pytest.mark.medium
def test_an_exception_has_its_own_frame_instead_of_a_traceback():
    async def parse(_host):
        try:
            json.loads("first")
        except ValueError:
            print(traceback.format_exc())
        json.loads("second")

    text = "\n".join(explain_programs({"a": parse}).lines("Schedule"))
    assert len(re.findall(r"at test_short_reports.py:\d+ parse", text)) == 2
    assert 'parse: json.loads("second")' in text
    assert "Traceback" not in text
    assert "decoder.py" not in text


@pytest.mark.parametrize("text", ["x" * 300, "word " * 60, "word " * 15, "\x1b[2J\n" * 40])
def test_a_long_row_keeps_its_source_line(text):
    row = StoryRow(1.0, 1, "n1", "change", text, sources=(SourceLine("/src/log.py", 7, "append"),))
    lines = fit_timeline(Story((row,)), 3)
    assert len(lines) <= 3
    assert all(len(line) <= WIDTH and line.isprintable() for line in lines)
    assert "[log.py:7" in lines[-1]


def test_wrapping_loses_no_word_and_splits_no_path():
    line = "    one, two; three " * 9 + "/long" * 30 + " end"
    assert " ".join(wrap_line(line)).split() == line.split()


@pytest.mark.parametrize("room", range(1, 6))
def test_omitted_lines_are_counted(room):
    lines = fit_lines(["row"] * 10, room)
    text = "\n".join(lines)
    assert len(lines) == room
    assert f"{10 - text.count('row')} more lines" in text


@pytest.mark.parametrize("room", range(1, 12))
def test_a_frame_keeps_its_file_line_and_function_and_stays_with_its_thread(room):
    lines = []
    for name in "abcdef":
        lines += [f"thread {name} waits", *(f"    at {'/folder' * 20}/{name}.py:{line} in serve: lock.acquire()" for line in (7, 8))]
    fitted = fit_lines(lines, room)
    assert len(fitted) <= room
    thread = None
    for row in fitted:
        if row.startswith("thread"):
            thread = row.split()[1]
        elif "-v shows" in row:
            thread = None
        else:
            assert re.fullmatch(rf"    at \u2026/folder/{thread}.py:[78] in serve: lock.acquire\(\)", row)


@pytest.mark.parametrize("room", [1, 3, 14])
@pytest.mark.parametrize("middle", ["word " * 30, "word " * 900, "x" * 900])
def test_an_error_keeps_both_ends(room, middle):
    fitted = fit_lines([clean(f"OperationalError: {middle}: the table 'orders' does not exist")], room)
    assert fitted[0].startswith("OperationalError:")
    assert " ".join(" ".join(fitted).split()).endswith("the table 'orders' does not exist")


@pytest.mark.medium
def test_output_keeps_an_early_error_before_later_chatter():
    async def chat(_host):
        print("FATAL: the disk is read-only")
        for number in range(30):
            print("step", number)
        raise ValueError

    assert "FATAL: the disk is read-only" in "\n".join(explain_programs({"a": chat}).lines("Schedule"))


def test_a_text_of_many_rows_keeps_its_last():
    assert clean_rows("a\nb\nc\nd\nthe cause\n", 3) == ["a", "b", "... the cause"]


@pytest.mark.parametrize(("is_about_result", "headline"), [(True, "a read returned None, and"), (False, "read() of c1 returned, and")])
def test_a_result_of_none_is_named_if_a_users_model_refuses_it(is_about_result, headline):
    class Never(Specification):
        initial = 0

        def step(self, state, call):
            return state if is_about_result and not call.known else Refusal("never")

    class Checked(Forgetful):
        properties = (Linearizable(Never()),)

    assert run(Schedule("none", 0, (Call(0.1, "c1", "read"),)), Checked).failure.reason.startswith(headline)


@pytest.mark.parametrize("combined", [False, True])
def test_evidence_has_the_type_and_the_operation_of_each_line(combined):
    history = History([Invoke(0, 0.0, "c1", 0, "read", None), Complete(1, 1.0, "c1", 0, Outcome.OK, 3)])
    prop = Linearizable(Register())
    evidence = verdict_of(Compose(prop) if combined else prop, history).evidence
    [row] = [row for row in evidence.list_rows() if row.kind == "call"]
    assert (row.operation, row.refusal.partition(":")[0]) == (0, "cannot be placed")
    assert {type(line) for line in evidence.lines} == {str}


@pytest.mark.parametrize(
    ("file", "shown"),
    [("site-packages/pool/sync/base.py", "pool/sync/base.py"), ("src/shop/base.py", "shop/base.py"), ("scripts/base.py", "base.py")],
)
def test_a_path_names_its_package(tmp_path, file, shown):
    (tmp_path / "src/shop").mkdir(parents=True)
    (tmp_path / "src/shop/__init__.py").touch()
    assert str(SourceLine(str(tmp_path / file), 7, "get")) == f"{shown}:7 get"
