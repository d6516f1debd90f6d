"""Machines in the cells of a real kernel: their summaries, their confirmations, and the next steps of their reports."""

import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

pytest.importorskip("nbclient")

import nbformat
from nbclient import NotebookClient

import killpoint
from killpoint.explore.catalog import UnknownScenarioError

pytestmark = pytest.mark.slow

Cell = Callable[[str], str]

SYSTEM = """
from killpoint import Cluster, Scenario, machine, operation
from killpoint.properties import NoDuplicates

async def counter(host):
    count = 0
    while True:
        message = await host.receive()
        count = (count + 1) % 2
        message.reply(count)

class Tickets(Scenario):
    hosts = {"n1": counter}

    @operation()
    async def take(self, client):
        return await client.request("n1", "take", timeout=1.0)

class Checked(Tickets):
    properties = [NoDuplicates(lambda take: [take.result] if take.ok else None, across=True)]
"""
FIXED = SYSTEM.replace(" % 2", "")

MACHINE = """
from contextlib import suppress
from hypothesis.stateful import invariant, rule, run_state_machine_as_test
from killpoint import ClusterMachine, Unknown

class Queue(ClusterMachine):
    scenario = Tickets
    examples = 5
    taken = ()

    @rule()
    def take(self):
        with suppress(Unknown):
            self.taken += (self.cluster.call("take"),)

    @invariant()
    def is_positive(self):
        assert 0 not in self.taken
"""
TEST = "run_state_machine_as_test(Queue)"
CONFIRMED = "confirmed by replaying its file in this process"


@pytest.fixture(scope="module")
def kernel() -> Iterator[Cell]:
    """Yield a function that executes a cell, and returns its text.  An exception starts with `RAISED`."""
    client = NotebookClient(nbformat.v4.new_notebook(), kernel_name="python3", allow_errors=True, timeout=300)

    def execute(source: str) -> str:
        client.nb.cells = [nbformat.v4.new_code_cell(source)]
        parts = []
        for output in client.execute_cell(client.nb.cells[0], 0).outputs:
            if output.output_type == "error":
                parts.append("\n".join(["RAISED", *output.traceback]))
            else:
                parts.append(output.get("text") or output.data["text/plain"])
        return re.sub(r"\x1b\[[\d;]*m", "", "".join(parts))

    with client.setup_kernel():
        # The database would carry failures from one test to the next.
        execute("from hypothesis import settings; settings.register_profile('cells', database=None); settings.load_profile('cells')")
        yield execute


@pytest.fixture
def cell(kernel: Cell, tmp_path: Path) -> Cell:
    assert kernel(f"%reset -f\nimport os; os.chdir({str(tmp_path)!r})\n{SYSTEM}{MACHINE}") == ""
    return kernel


def unwrap(report: str) -> str:
    return " ".join(report.split())


def follow_steps(cell: Cell, report: str) -> str:
    """Paste each next step of a failure into a cell, and return the one that replays it."""
    steps = dict(re.findall(r"^(Replay|Look|Ask|Seed): +(.*)", report, re.MULTILINE))
    assert list(steps) == ["Replay", "Look", "Ask"], report
    assert cell(steps["Ask"]).count("RAISED") == 0
    assert re.fullmatch(r"<\S+Timeline .*>", cell(steps["Look"]))
    assert "invalid, same failure" in cell(steps["Replay"])
    return steps["Replay"]


@pytest.mark.smoke("function")
@pytest.mark.parametrize("test", [TEST, "Queue.TestCase().runTest()"], ids=["function", "case"])
def test_a_failed_invariant_is_confirmed_and_its_file_follows_the_edited_cells(cell: Cell, test: str) -> None:
    report = cell(test)
    assert CONFIRMED in unwrap(report)
    assert "in Queue.is_positive" in report
    assert "Player" not in report
    replay = follow_steps(cell, report)
    assert "in Queue.is_positive" in cell(re.findall(r"^Program:\n((?:    .*\n?)+)", report, re.MULTILINE)[0])
    cell(MACHINE.replace("0 not in", "-1 not in"))
    assert "passes now" in cell(replay)
    cell(MACHINE)
    assert "same failure" in cell(replay)
    cell(FIXED)
    assert "passes now" in cell(replay)
    assert "warning: Queue tests an earlier definition of Tickets" in cell(test)
    summary = cell(MACHINE + test)
    assert summary.startswith("passed: Queue: 5 schedules")
    assert "[no-faults]" in summary


@pytest.mark.smoke
def test_a_failed_property_is_confirmed_and_another_process_says_where_to_replay_it(cell: Cell, tmp_path: Path) -> None:
    report = cell("machine(Checked, examples=5).TestCase().runTest()")
    assert CONFIRMED in unwrap(report)
    follow_steps(cell, report)
    with pytest.raises(UnknownScenarioError, match="Checked was defined in a notebook"):
        killpoint.load(next(tmp_path.glob(".killpoint/*.json")))


def test_only_a_failure_that_needs_no_cell_is_confirmed_in_a_fresh_process(cell: Cell, tmp_path: Path) -> None:
    (tmp_path / "ticket_system.py").write_text(SYSTEM)
    report = cell(f"from ticket_system import *\n{MACHINE}{TEST}")
    assert CONFIRMED in unwrap(report)
    follow_steps(cell, report)
    report = cell("run_state_machine_as_test(machine(Checked, examples=5))")
    assert "confirmed in a fresh process" in unwrap(report)
    follow_steps(cell, report)


def test_the_file_of_a_factory_is_not_checked_against_an_outdated_class(cell: Cell) -> None:
    report = cell("from functools import partial\nrun_state_machine_as_test(partial(Queue))")
    assert CONFIRMED in unwrap(report)
    replay = follow_steps(cell, report)
    cell(MACHINE)
    assert "unknown, unknown" in cell(replay)
    assert "Has failed before" in cell("run_state_machine_as_test(partial(Queue))")
    assert "same failure" in cell(replay)


def test_a_failure_that_its_file_does_not_repeat_is_not_confirmed(cell: Cell) -> None:
    report = cell(FIXED + TEST)
    assert "NOT confirmed: the replay of its file in this process is valid" in unwrap(report)


def test_a_run_that_depends_on_earlier_runs_is_not_confirmed(cell: Cell) -> None:
    cell(
        "starts = iter(range(10**6))  # runs cannot rewind it\n"
        + SYSTEM.replace("count = 0", "count = 0; host.observe(start=next(starts))")
    )
    assert "the run is NOT identical" in unwrap(cell("machine(Checked, examples=5).TestCase().runTest()"))


def test_the_next_steps_of_a_script_work_in_a_cell(cell: Cell) -> None:
    follow_steps(cell, cell("with Cluster(Checked) as cluster:\n    for _ in range(3): cluster.call('take')"))


def test_a_cell_keeps_its_seed_until_the_machine_gets_another(cell: Cell) -> None:
    summary = cell(FIXED + MACHINE + TEST)
    assert cell(TEST) == summary
    other = cell(f"from hypothesis import seed\nseed(7)(Queue)\n{TEST}")
    assert other.startswith("passed: ")
    assert other != summary


def test_the_next_step_of_a_vacuous_test_works_in_a_cell(cell: Cell) -> None:
    cell(SYSTEM.replace("message.reply(count)", "pass"))
    report = cell("machine(Checked, examples=3).TestCase().runTest()")
    assert "--killpoint-seed" not in report
    (step,) = re.findall(r"^To see one call: (.*)", report, re.MULTILINE)
    assert re.fullmatch(r"<\S+Timeline .*>", cell(step))
