"""The determinism check passes deterministic systems, and catches each known source of nondeterminism."""

import sys
from pathlib import Path

import pytest

from killpoint.explore.determinism.compare import DeterminismWorkerError, check_determinism
from killpoint.explore.determinism.report import divergence_lines

PLANTED = Path(__file__).parent / "planted"


@pytest.mark.smoke
@pytest.mark.slow
def test_runs_that_depend_on_their_schedules_alone_do_not_differ() -> None:
    heard: list[int] = []
    report = check_determinism(f"{PLANTED / 'honest.py'}:Honest", schedules=12, each=heard.append)
    assert report.compared == 12
    assert report.differing == ()
    assert report.divergence is None
    assert heard == list(range(1, 25))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reference", "cause", "leak"),
    [
        ("set_of_strings.py:SetOfStrings", "the hash seed", ""),
        ("order_of_addresses.py:OrderOfAddresses", "address", ""),
        ("real_clock.py:RealClock", "a clock", ""),
        ("unseeded_random.py:UnseededRandom", "unseeded random", ""),
        ("garbage.py:Garbage", "something outlives a run", "garbage.buried: 0"),
        ("cached_function.py:CachedFunction", "something outlives a run", "cached_function.has_ipv6: a cache of 0 results"),
        ("module_counter.py:ModuleCounter", "something outlives a run", "module_counter.request_numbers: count(1)"),
    ],
)
def test_a_planted_divergence_is_caught_and_explained(reference: str, cause: str, leak: str) -> None:
    report = check_determinism(f"{PLANTED / reference}", schedules=12)
    found = report.divergence
    assert found is not None
    assert found.number in report.differing
    assert found.digests[0] != found.digests[1]
    assert cause in found.cause
    assert found.left is not None
    assert found.right is not None
    # The first differing event is the server's response.
    assert (found.left.kind, found.left.host) == (found.right.kind, found.right.host) == ("send", "n1")
    assert found.left.detail != found.right.detail
    assert found.before[-1].kind == "deliver"
    assert [text.startswith(leak) for text in found.leaked] == ([True] if leak else [])
    file = reference.partition(":")[0]
    for stack in (found.left_stack, found.right_stack):
        assert stack, "the report names the code that caused the event"
        assert f"{file}:" in stack[-1]
        assert " in serve" in stack[-1]
    lines = divergence_lines(reference, report)
    assert [line for line in lines if line.strip() == found.left_stack[-1]]


@pytest.mark.slow
def test_leaked_state_of_an_installed_package_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Some libraries cache whether IPv6 is available in this way."""
    planted = (PLANTED / "cached_function.py").read_text()
    first, last = planted.index("@functools"), planted.index("async def serve")
    packages = tmp_path / "site-packages"
    packages.mkdir()
    (packages / "probing.py").write_text(f"import functools\nimport socket\nseen = []\n\n{planted[first:last]}")
    probe = 'globals()["has_ipv6"]()'
    body = planted[last:].replace(probe, f'globals()["seen"].append(1)\n    {probe}')
    using = f"from probing import has_ipv6, seen\n{planted[:first]}{body}"
    (tmp_path / "using.py").write_text(using)
    monkeypatch.setenv("PYTHONPATH", str(packages))
    monkeypatch.syspath_prepend(str(packages))
    found = check_determinism(f"{tmp_path / 'using.py'}:CachedFunction", schedules=12).divergence
    assert found is not None
    assert {text.partition(":")[0] for text in found.leaked} == {"using.seen", "probing.seen", "probing.has_ipv6"}


@pytest.mark.slow
def test_leaked_state_of_a_module_that_a_host_imports_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "imported_late.py").write_text("counts = {'requests': 0}\n")
    reply = "import imported_late; late = vars(imported_late)['counts']; late['requests'] += 1; message.reply(late['requests'])"
    planted = (PLANTED / "module_counter.py").read_text()
    (tmp_path / "importing.py").write_text(planted.replace('message.reply(next(globals()["request_numbers"]))', reply))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.syspath_prepend(str(tmp_path))
    found = check_determinism(f"{tmp_path / 'importing.py'}:ModuleCounter", schedules=3).divergence
    assert found is not None
    (leak,) = found.leaked
    assert leak.startswith("imported_late.counts: the entry 'requests' was ")
    assert "after the run that imported it" in leak


@pytest.mark.slow
def test_another_interpreter_runs_the_second_half_and_is_named_if_it_matters() -> None:
    python = Path(sys.executable)
    assert check_determinism(f"{PLANTED / 'honest.py'}:Honest", schedules=3, python=python).differing == ()
    found = check_determinism(f"{PLANTED / 'interpreter.py'}:Interpreter", schedules=3, python=python).divergence
    assert found is not None
    assert found.cause.startswith("the interpreter")
    assert "interpreter.py:" in found.right_stack[-1]


@pytest.mark.slow
def test_the_report_counts_faults_and_injection_points() -> None:
    report = check_determinism(f"{PLANTED / 'honest.py'}:Honest", schedules=12, faults="pause,partition")
    assert report.differing == ()
    assert set(report.struck) <= {"pause", "partition"}
    assert report.struck["pause"] > 0
    assert report.crossed["deliver"] > 6
    assert "Faults injected: pause in " in divergence_lines("honest", report)[1]


@pytest.mark.slow
def test_a_check_that_is_asked_to_stop_says_how_far_it_came() -> None:
    report = check_determinism(f"{PLANTED / 'honest.py'}:Honest", schedules=100_000, stop=lambda: True)
    assert report.compared < 100_000
    assert report.divergence is None


@pytest.mark.slow
def test_a_failing_worker_reports_its_error(tmp_path: Path) -> None:
    broken = tmp_path / "broken_there.py"
    broken.write_text(
        "import os\n"
        "from explore_scenarios import OneServer as X\n"
        "if os.environ.get('PYTHONHASHSEED') == '1':\n"
        "    raise RuntimeError('not today')\n"
    )
    with pytest.raises(DeterminismWorkerError, match="not today"):
        check_determinism(f"{broken}:X", schedules=2)
