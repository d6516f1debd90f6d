"""A sweep tries every disk state, keeps its runs apart, and never passes if a planned crash did not happen."""

import json
import os
import sys
from itertools import combinations
from pathlib import Path
from random import Random

import pytest
from crash_runs import Written, failed, surveyed

from killpoint.cli import main
from killpoint.explore.crash_points.points import KILL, Crash, Point
from killpoint.explore.crashes import fork as branches
from killpoint.explore.crashes.results import SweepStateError, SweepTally, load_sweep_state, save_sweep_state
from killpoint.explore.crashes.sweep import CrashSweep, make_crash_outcome, schedule_with
from killpoint.explore.crashes.workload import workload
from killpoint.explore.support.sources import ModuleSource
from killpoint.sim.session import run

HEAD = "import os, sys, trio\nfrom pathlib import Path\n"
WHOLE = """
def check():
    if Path("data").exists():
        assert Path("data").read_text() == TEXT
"""
IN_PLACE = 'TEXT = "whole"\ndef write():\n    Path("data").write_text(TEXT)\n'


@pytest.fixture
def forks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the sweep fork although earlier tests have left idle threads."""
    monkeypatch.setattr(sys, "_current_frames", lambda: {0: None})
    if not branches.fork_is_safe():
        pytest.skip("this system has no fork")


pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


def generated(random: Random) -> str:
    """Return a script of random file operations, whose `check` reports the state that it finds."""
    steps = [
        'Path("a").write_text("1" * 600)',
        'with open("b", "a") as file: file.write("2")',
        'if Path("a").exists(): os.replace("a", "b")',
        'Path("b").unlink(missing_ok=True)',
        'if Path("a").exists(): os.fsync(os.open("a", os.O_RDONLY))',
        'os.fsync(os.open(".", os.O_RDONLY))',
        'print("done")',
    ]
    body = "".join(f"    {step}\n" for step in [random.choice(steps[:2]), *random.sample(steps[1:], 3)])
    files = '[(name, Path(name).read_bytes()) for name in "ab" if Path(name).exists()]'
    return f"{HEAD}def main():\n{body}def check(printed):\n    return repr((printed, {files}))\n"


@pytest.mark.smoke("0")
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_a_sweep_meets_the_same_states_as_every_keep_at_every_boundary(written: Written, seed: int) -> None:
    script = written("generated", generated(Random(seed)))
    calls = workload(script, 0)
    expected = set()
    for step in CrashSweep(script, calls).plan().route:
        (strike,) = run(schedule_with(calls, [Crash(step.point, "none")], 0), script).strikes
        places = range(int(strike.detail.split()[3]) if strike.detail else 0)  # kept 0 of N units
        subsets = [subset for size in range(len(places) + 1) for subset in combinations(places, size)]
        for kept_units in (KILL, *(f"units:{','.join(map(str, each))}" for each in subsets), *(f"zeros:{n + 1}" for n in places)):
            expected.add(run(schedule_with(calls, [Crash(step.point, kept_units)], 0), script).failure.reason)
    assert sorted(outcome.reason for outcome in surveyed(script, 0)) == sorted(expected)


@pytest.mark.parametrize("size", [10, 100_000], ids=["all states", "sampled"])
@pytest.mark.parametrize("synced", [False, True])
def test_a_rename_needs_an_fsync_first(written: Written, size: int, synced: bool) -> None:
    sync = 'os.fsync(os.open("draft", os.O_RDONLY))' if synced else "pass"
    body = f'def main():\n    Path("draft").write_text(TEXT)\n    {sync}\n    os.replace("draft", "data")\n'
    script = written("renames", f'{HEAD}TEXT = "x" * {size}\n{body}{WHOLE}')
    assert failed(surveyed(script, 0, samples=0)) == (set() if synced else {"check"})


@pytest.mark.slow
@pytest.mark.usefixtures("forks")
def test_a_crash_where_fork_is_refused_is_replayed_with_fresh_modules(written: Written, monkeypatch: pytest.MonkeyPatch) -> None:
    fork = os.fork

    def guarded() -> int:
        if getattr(json, "used", False):
            raise RuntimeError("not now")
        return fork()

    monkeypatch.setattr(os, "fork", guarded)
    once = 'import json\ndef main():\n    if not hasattr(json, "used"):\n        json.used = True\n        write()\n'
    outcomes = surveyed(written("once", HEAD + IN_PLACE + once + WHOLE), 0)
    assert all(outcome.reached for outcome in outcomes)
    assert failed(outcomes) == {"check"}
    assert not hasattr(json, "used")


@pytest.mark.slow
@pytest.mark.usefixtures("forks")
def test_a_second_crash_whose_process_dies_has_an_outcome(written: Written) -> None:
    check = 'def check():\n    Path("more").write_text("x")\n'
    script = written("dies", f"{HEAD}def main(): pass\n{check}")
    planned = len(surveyed(script, 0, again=True))
    with pytest.MonkeyPatch.context() as patch:
        send = branches.ForkPool.send_and_exit
        test = os.getpid()  # the child of a first crash is its grandchild
        patch.setattr(branches.ForkPool, "send_and_exit", lambda self, data: send(self, data if ancestor(2) == test else b""))
        outcomes = surveyed(script, 0, again=True)
    assert len(outcomes) == planned > 1
    assert all(outcome.error for outcome in outcomes if len(outcome.crashes) == 2)


def ancestor(generations: int) -> int:
    process = os.getpid()
    for _ in range(generations):
        process = int(Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[1])
    return process


def test_check_does_not_see_what_main_left_in_a_module_of_the_user(written: Written) -> None:
    Path("cached_store.py").write_text("cache = {}\n")
    script = HEAD + "import cached_store\ndef main():\n    cached_store.cache['k'] = 1\ndef check():\n    assert not cached_store.cache\n"
    try:
        assert failed(surveyed(written("caches", script), 0)) == set()
    finally:
        sys.modules.pop("cached_store", None)


REGISTRY = "names = set()\ndef register(name):\n    assert name not in names\n    names.add(name)\n"
POOL = "import os\nidle = []\ndef reset():\n    global idle\n    idle = []\nos.register_at_fork(after_in_child=reset)\n"
SAVES = """
def main():
    with open("data.tmp", "w") as file:
        file.write("whole")
        file.flush()
        {sync}
    os.replace("data.tmp", "data")
TEXT = "whole"
"""


@pytest.mark.medium
@pytest.mark.parametrize("is_synced", [True, False])
@pytest.mark.parametrize(
    "start",
    [
        "import {0}_registry; {0}_registry.register('saves')",
        "import {0}_plugin; {0}_plugin.options.append(1); assert {0}_plugin.options == [1]",
        "import {0}_registry, {0}_plugin; {0}_plugin.options.append(1)",
        "import {0}_pool; assert not {0}_pool.idle; {0}_pool.idle.append(1)",
    ],
    ids=["registers", "plugin", "both", "fork_hook"],
)
def test_each_start_finds_an_installed_package_as_its_import_left_it(written, monkeypatch, request, start, is_synced):
    name = f"{request.node.callspec.id}".replace("-", "_")
    site = Path("site-packages").resolve()
    site.mkdir()
    (site / f"{name}_registry.py").write_text(REGISTRY)
    (site / f"{name}_plugin.py").write_text(f"import {name}_registry\n{name}_registry.register('plugin')\noptions = []\n")
    (site / f"{name}_pool.py").write_text(POOL)
    (site / f"{name}_constant.py").write_text("VALUE = 1\n")
    monkeypatch.syspath_prepend(str(site))
    body = SAVES.format(sync="os.fsync(file.fileno())" if is_synced else "pass")
    script = written("registers", f"{HEAD}import {name}_constant\n{start.format(name)}\n{body}{WHOLE}")
    assert run(workload(script, 0), script).failure is None
    constant = sys.modules[f"{name}_constant"]
    assert bool(failed(surveyed(script, 0))) is not is_synced
    assert sys.modules[f"{name}_constant"] is constant


def test_a_run_in_which_the_crash_never_comes_is_not_valid(written: Written) -> None:
    script = written("short", f"{HEAD}def main(): pass\ndef check(): pass\n")
    calls = workload(script, 0)
    (step,) = CrashSweep(script, calls).plan().route
    crashes = [Crash(Point(step.point.host, "disk:write_at", 1, 0.0), KILL)]
    outcome = make_crash_outcome(0, crashes, 0, run(schedule_with(calls, crashes, 0), script))
    assert (outcome.verdict, outcome.reached) == ("unknown", False)


# A shared mapping outlives forks, so no isolation can make these runs equal.
SHARED = "import mmap\nshared = mmap.mmap(-1, 1)\n"
DIFFERS = """
from killpoint import Scenario
async def node(host):
    if not shared[0]:
        shared[0] = 1
        await host.disk.append("data", b"x")
    await host.killpoint("idle")
class Store(Scenario):
    hosts = {"node": node}
    killpoints = ("idle",)
    @operation()
    async def nothing(self, client): pass
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reference", "text", "cause"),
    [
        ("gap.py:Store", f"from killpoint import operation\n{SHARED}{DIFFERS}", "the first run reached disk:append number 1 of node"),
        ("gap.py", f"{HEAD}async def main():\n    open('f', 'w')\n    await trio.sleep(60)\ndef check(): pass\n", "had not returned"),
    ],
    ids=["runs differ", "main does not end"],
)
def test_a_gap_is_unknown(written: Written, capsys: pytest.CaptureFixture[str], reference: str, text: str, cause: str) -> None:
    written("gap", text)
    assert main(["crashes", reference, "--operations", "0"]) == 2
    out = capsys.readouterr().out
    assert cause in out
    assert "Every property held" not in out


@pytest.mark.slow
def test_a_failure_that_occurs_once_in_a_process_is_saved(
    written: Written, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(json, "used", False, raising=False)
    once = 'import json\ndef main():\n    if not getattr(json, "used", False):\n        json.used = True\n        write()\n'
    written("once", HEAD + IN_PLACE + once + WHOLE)
    assert main(["crashes", "once.py", "--json"]) == 1
    (failure,) = json.loads(capsys.readouterr().out)["failures"]
    assert list(Path(".killpoint").glob("*.json")) == [Path(failure["file"])]
    json.used = False
    assert main(["replay", failure["file"]]) == 1


@pytest.mark.slow
def test_a_sampled_sweep_reports_its_share(written: Written, capsys: pytest.CaptureFixture[str]) -> None:
    written("large", f"{HEAD}def main():\n    Path('data').write_text('x' * 2048)\ndef check(): pass\n")
    assert main(["crashes", "large.py", "--states", "4", "--samples", "0"]) == 0
    out = capsys.readouterr().out
    assert "all of them at 2 of 3 injection points.  The rest have more than --states 4, and were sampled: 5 of at most 21 (23.8%)." in out
    assert "after every crash that was tried." in out


def test_a_sweep_does_not_resume_after_a_module_has_changed(tmp_path: Path) -> None:
    (tmp_path / "edited.py").write_text("changed = True\n")
    save_sweep_state(tmp_path / "state.json", {}, SweepTally(sources={"edited": ModuleSource(str(tmp_path / "edited.py"), "before")}))
    with pytest.raises(SweepStateError, match=r"the module edited \(.*\) has changed since"):
        load_sweep_state(tmp_path / "state.json", {})
