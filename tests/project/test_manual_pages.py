"""The examples of the first tutorial and of the pages on pytest, nemeses, key compromise and crash reports work.

A search must only fail the right property.  test_transcripts.py compares the reports that the pages show.
"""

import doctest
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from project_files import ROOT

pytestmark = pytest.mark.usefixtures("short_reports")


def blocks(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / page).read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)


@pytest.fixture
def paste(tmp_path):
    """Write each Python block that starts with a file name, after replacing `old` with `new`."""

    def write(page, old="", new=""):
        for block in blocks(page, "python"):
            if named := re.match(r"# (\w+\.py)\n", block):
                (tmp_path / named[1]).write_text(block.replace(old, new), encoding="utf-8")

    return write


@pytest.fixture
def shell(tmp_path):
    def run(line, *, shrink=False):
        environment = {name: value for name, value in os.environ.items() if name != "PYTEST_ADDOPTS"}
        environment["KILLPOINT_SHRINKING"] = "600" if shrink else "0"
        command = [sys.executable, "-m", *shlex.split(line)]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    return run


def check_search(shell, transcript, *properties, options=""):
    """Run the command of a transcript, demand that one of the properties fails, and return the output."""
    command = transcript.removeprefix("$ ").partition("\n")[0]
    done = shell(f"{command} {options}")
    assert done.returncode == 1, done.stdout + done.stderr
    assert any(f"{name} fails" in done.stdout for name in properties), done.stdout
    return done.stdout


@pytest.mark.smoke
@pytest.mark.slow
def test_the_first_tutorial_fails_twice_and_then_passes_as_it_shows(paste, shell, tmp_path):
    page, service = "docs/tutorial/first-bug.md", tmp_path / "tickets.py"
    stale, silent, unsynced, synced = blocks(page, "py")
    first, second = blocks(page, "console")
    paste(page)
    assert len((tmp_path / "test_tickets_invariants.py").read_text().splitlines()) <= 30
    output = check_search(shell, first, "Linearizable(Counter)", options="--jobs 1")
    for row in re.findall(r"^(?:Replay|Look): .*", first, re.MULTILINE):  # a replay does not print these rows
        assert re.sub(r"-\w+\.json", "", row) in re.sub(r"-\w+\.json", "", output)
    paste(page, stale, silent)
    check_search(shell, second, "RevocationEnforced")
    cell = blocks(page, "python")[-1] + "assert run.graph and run.timeline()._repr_html_() and 'Timeline' in run.explain()._repr_html_()"
    subprocess.run([sys.executable, "-c", cell], cwd=tmp_path, check=True)
    service.write_text(service.read_text().replace(unsynced, synced))
    shutil.rmtree(tmp_path / ".killpoint")
    fixed = shell("pytest --killpoint-seed=1 --killpoint-examples=20 --killpoint-strict")
    assert fixed.returncode == 0, fixed.stdout


@pytest.mark.slow
def test_the_tickets_of_the_first_tutorial_repeat_without_their_sync(paste, shell, tmp_path):
    paste("docs/tutorial/first-bug.md", 'await host.disk.fsync_directory("issued")', "pass")
    scenario = tmp_path / "scenario.py"
    scenario.write_text(scenario.read_text().replace("Linearizable(Counter()), ", ""))
    check_search(shell, "killpoint explore scenario.py:Tickets --jobs 1", "NoDuplicates(inc)")


@pytest.mark.slow
def test_the_log_fails_as_its_tutorial_shows(paste, shell):
    page = "docs/tutorial/write-ahead-log.md"
    paste(page)
    check_search(shell, blocks(page, "console")[0], "Linearizable(KeyValue)", "Durable(put)", options="--jobs 1")


@pytest.mark.slow
def test_the_stale_key_cache_fails_as_the_page_shows_and_passes_with_the_fix(paste, shell):
    page = "docs/how-to/test-key-rotation.md"
    paste(page)
    command = blocks(page, "console")[0].removeprefix("$ ").partition("\n")[0]
    check_search(shell, command, "RevocationEnforced")
    paste(page, *blocks(page, "py"))
    fixed = shell(command)
    assert fixed.returncode == 0, fixed.stdout


@pytest.mark.slow
def test_the_whole_service_forgets_a_revocation_and_passes_with_the_fix(paste, shell, tmp_path):
    page, server = "docs/how-to/test-a-whole-service.md", tmp_path / "seat_server.py"
    shutil.copytree(ROOT / "examples/seats", tmp_path, dirs_exist_ok=True)
    paste(page)
    quick, search = blocks(page, "console")
    first = shell(quick)
    assert first.returncode == 0, first.stdout
    check_search(shell, search, "RevocationEnforced", options="--killpoint-jobs=1")
    server.write_text(server.read_text().replace("\n    async def handle", f"{blocks(page, 'py')[0]}\n    async def handle"))
    shutil.rmtree(tmp_path / ".killpoint")
    fixed = shell("pytest -k invariants --killpoint-seed=1 --killpoint-examples=40")
    assert fixed.returncode == 0, fixed.stdout


@pytest.mark.slow
def test_the_shop_charges_twice_unless_it_keeps_its_key(paste, shell):
    page = "docs/how-to/test-a-payment.md"
    paste(page)
    check_search(shell, blocks(page, "console")[0], "NoDuplicates(charges)", options="--jobs 1")
    paste(page, *blocks(page, "py"))
    fixed = shell("killpoint explore checkout.py:Checkout --examples 12 --jobs 1")
    assert fixed.returncode == 0, fixed.stdout


@pytest.mark.slow
def test_the_gateway_that_resolves_once_hangs_and_passes_with_the_fix(paste, shell):
    page = "docs/how-to/test-name-resolution.md"
    paste(page)
    (transcript,) = blocks(page, "console")
    check_search(shell, transcript, "NoHang", options="--jobs 1")
    paste(page, *blocks(page, "py")[:2])
    fixed = shell(transcript.removeprefix("$ ").strip() + " --jobs 1")
    assert fixed.returncode == 0, fixed.stdout


@pytest.mark.slow
def test_the_small_quorum_fails_with_a_fork_and_passes_with_the_fix(paste, shell):
    page = "docs/how-to/test-a-cloned-node.md"
    paste(page)
    command = blocks(page, "console")[0].removeprefix("$ ").strip() + " --jobs 1"
    found = shell(command).stdout
    assert "Agreement(certified) fails" in found
    assert "The failure needs" in found
    paste(page, *blocks(page, "py")[:2])
    fixed = shell(command)
    assert fixed.returncode == 0, fixed.stdout


@pytest.mark.slow
def test_the_crash_report_is_as_the_page_shows_and_its_fix_works(paste, shell):
    page = "docs/how-to/crash-sweep.md"
    paste(page)
    command, *shown = blocks(page, "console")[-1].splitlines()
    report = ".*".join(re.escape(line.removeprefix("...")) for line in shown if line != "...")
    found = shell(command.removeprefix("$ "), shrink=True).stdout
    assert re.search(report, found, re.DOTALL)
    replay = re.search(r"^Replay: +(.*)$", found, re.MULTILINE)[1]
    assert re.search(report, shell(replay, shrink=True).stdout, re.DOTALL)
    (suggestion,) = json.loads(shell(f"{replay} --json", shrink=True).stdout)["crash_report"]["suggestions"]
    assert suggestion["source"] == {"file": "store.py", "line": 9, "function": "main", "caller": None}
    fix = blocks(page, "py")[-1]
    paste(page, fix.splitlines(keepends=True)[0], fix)
    assert shell(command.removeprefix("$ ")).returncode == 0


@pytest.mark.slow
def test_the_three_ways_to_test_pass_on_the_corrected_store(paste, shell):
    paste("docs/tutorial/write-ahead-log.md", *blocks("docs/tutorial/write-ahead-log.md", "python")[1:3])
    paste("docs/how-to/pytest-and-ci.md")
    done = shell("pytest --killpoint-seed=1 --killpoint-examples=20 --hypothesis-seed=1")
    assert done.returncode == 0, done.stdout
    assert " 3 passed" in done.stdout


@pytest.mark.slow
def test_the_guide_to_rules_fails_beyond_three_nodes_keeps_its_failures_and_passes_with_the_fix(tmp_path, paste, shell):
    page, command = "docs/how-to/write-rules.md", "pytest --killpoint-seed=1 --killpoint-examples=10"
    command += " -rN"  # in CI, the short summary repeats whole reports
    paste(page)
    (tmp_path / "test_tags.py").write_text("\n".join(blocks(page, "python")[1:]), encoding="utf-8")
    found = shell(command).stdout
    assert " 5 failed, 3 passed" in found, found
    assert len(re.findall(r"^(?:E +)?Replay: +pytest", found, re.MULTILINE)) == 4, found
    subprocess.run(["sh", "-c", blocks(page, "console")[0]], cwd=tmp_path, check=True)
    kept = shell(f"{command} -k 'TestFive or (first_tags and 9)'").stdout
    assert len(re.findall(r"--killpoint-replay=\S*tests/schedules/", kept)) == 2, kept
    (tmp_path / "tags.py").write_text(blocks(page, "python")[0].replace("    quorum = 2\n", blocks(page, "py")[0]), encoding="utf-8")
    fixed = shell(command).stdout
    assert " 8 passed" in fixed, fixed


@pytest.mark.slow
def test_the_asyncio_service_of_the_readme_loses_a_request_in_a_power_loss(tmp_path, shell):
    source = blocks("README.md", "py")[0]
    (tmp_path / "test_counter_invariants.py").write_text(source, encoding="utf-8")
    found = shell("pytest -k invariants --killpoint-seed=1", shrink=True)
    assert "Linearizable(Count) fails" in found.stdout
    assert found.returncode == 1
    assert "power-loss" in found.stdout


@pytest.mark.slow
def test_the_nemesis_of_the_page_finds_the_bug_of_the_readme(paste, shell):
    paste("README.md")
    paste("docs/reference/nemeses.md")
    found = shell(blocks("docs/reference/nemeses.md", "console")[1])
    assert found.returncode == 1, found.stderr
    assert re.search(r"isolate-then-read \d", found.stdout)


@pytest.mark.slow
def test_the_database_of_the_sqlite_page_loses_a_table_in_a_power_loss(paste, shell):
    paste("docs/reference/sqlite.md")
    assert "the table is lost" in shell("killpoint crashes items.py").stdout


@pytest.mark.slow
def test_the_database_of_the_sqlite_page_survives_with_full_syncs(paste, shell):
    paste("docs/reference/sqlite.md", "synchronous = normal", "synchronous = full")
    assert shell("killpoint crashes items.py").returncode == 0


@pytest.mark.slow
def test_the_questions_of_the_guide_lead_to_the_line_whose_fix_works(paste, shell, tmp_path, monkeypatch):
    if "KILLPOINT_OLD_PACKAGES" not in os.environ:
        pytest.skip("set KILLPOINT_OLD_PACKAGES to the folder of `pip install --target DIR -r examples/bugs/requirements.txt`")
    page = "docs/how-to/debug-a-failure.md"
    paste(page)
    shutil.copy(ROOT / "examples/bugs/redis_cancellation.py", tmp_path)
    for package in ("redis", "async_timeout"):
        shutil.copytree(Path(os.environ["KILLPOINT_OLD_PACKAGES"], package), tmp_path / "site-packages" / package)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site-packages"))
    red, *questions = blocks(page, "console")
    check_search(shell, red, "Linearizable(Register)")
    (saved,) = tmp_path.glob(".killpoint/*.json")
    traffic, errors, call = (text.splitlines()[0].removeprefix("$ ").replace("FILE", shlex.quote(str(saved))) for text in questions)
    assert "redis > c1" in shell(traffic).stdout
    number = re.search(r"raised again at redis/asyncio/connection.py:851 read_response #(\d+)", shell(errors).stdout)[1]
    assert re.search(r"854 +raise", shell(re.sub(r"\d+$", number, call)).stdout)
    module = tmp_path / "site-packages/redis/asyncio/connection.py"
    lines = module.read_text(encoding="utf-8").splitlines(keepends=True)
    lines.insert(853, "            await self.disconnect(nowait=True)\n")
    module.write_text("".join(lines), encoding="utf-8")
    fixed = shell("pytest --killpoint-seed=1 --killpoint-examples=40")
    assert fixed.returncode == 0, fixed.stdout


def test_the_index_links_to_every_page():
    docs = ROOT / "docs"
    linked = {docs / "index.md"}
    for page in (docs / "index.md", docs / "reference/api.md"):
        linked |= {page.parent / target for target in re.findall(r"\]\(([\w/-]+\.md)", page.read_text(encoding="utf-8"))}
    assert set(docs.rglob("*.md")) - linked == set()


PROTOCOL = "docs/how-to/test-a-protocol.md"


@pytest.mark.slow
def test_the_controller_repeats_a_term_only_if_it_can_be_killed(paste, shell):
    paste(PROTOCOL)
    passed = shell("killpoint explore group.py:Group --examples 40")
    assert passed.returncode == 0, passed.stdout + passed.stderr
    found = shell("killpoint explore group.py:WholeGroup --examples 200", shrink=True).stdout
    assert "Agreement(primary) fails" in found
    assert "kill ctl" in found


@pytest.mark.slow
def test_the_counter_needs_its_comparison(paste, shell):
    command = "killpoint explore counter.py:CasCounter --examples 60"
    paste(PROTOCOL)
    assert shell(command).returncode == 0
    paste(PROTOCOL, " if expected == value", "")
    assert "Linearizable(Counter) fails" in shell(command).stdout


NODE = """
import socket
from wsgiref.simple_server import make_server

def answer(environ, start):
    start("200 OK", [])
    return [b"leader" if socket.gethostname() == "n2" else b"follower"]

def main():
    make_server("", 8000, answer).serve_forever()
"""

KILL_THE_LEADER = """
from killpoint import Cluster, Scenario
from wrapper import main

class Nodes(Scenario):
    hosts = dict.fromkeys(["n1", "n2", "n3"], main)
    roles = ("leader", "follower")
    run_for = 1.0

def test_roles():
    with Cluster(Nodes) as cluster:
        cluster.run_until(lambda: cluster.find(role="leader"))
        cluster.kill("leader")
        assert not cluster.find(role="leader")
        cluster.restart("n2")
        cluster.run_until(lambda: cluster.find(role="leader"))
"""


@pytest.mark.smoke
@pytest.mark.slow
def test_the_wrapper_reports_the_role_of_an_unmodified_app(paste, shell, tmp_path):
    paste(PROTOCOL)
    (tmp_path / "node.py").write_text(NODE, encoding="utf-8")
    (tmp_path / "test_roles.py").write_text(KILL_THE_LEADER, encoding="utf-8")
    done = shell("pytest")
    assert done.returncode == 0, done.stdout


def check_transcript(shell, transcript, code, options=""):
    """Run each command of a transcript, and compare its exit code and its output.  The transcript must show no failure."""
    for session in transcript.split("$ ")[1:]:
        command, _, shown = session.partition("\n")
        done = shell(f"{command} {options}")
        assert done.returncode == code, done.stdout + done.stderr
        # The lines wrap according to the width of their counts.
        assert doctest.OutputChecker().check_output(shown, done.stdout, doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE), done.stdout


@pytest.mark.slow
def test_the_lease_needs_a_margin_for_two_clocks(shell, tmp_path):
    (failure,) = blocks("docs/how-to/test-a-lease.md", "console")
    source = (shutil.copytree(ROOT / "examples/guides", tmp_path / "examples/guides") / "cached.py").read_text(encoding="utf-8")
    check_search(shell, failure, "Linearizable(Register)", options="--jobs 1")
    for margin, code in ((0.5, 0), (0.2, 1)):
        (tmp_path / "cached.py").write_text(source.replace("MARGIN = 0.0", f"MARGIN = {margin}"))
        result = shell("killpoint explore cached.py:Cached --examples 30 --jobs 1")
        assert result.returncode == code
        assert ("Linearizable(Register) fails" in result.stdout) == bool(code)


@pytest.mark.slow
def test_the_subscription_has_a_gap_unless_it_resumes_from_the_last_id(shell, tmp_path):
    pytest.importorskip("aiohttp")
    page, example = "docs/how-to/test-a-subscription.md", ROOT / "examples/event_feed.py"
    assert all(line in example.read_text(encoding="utf-8") for block in blocks(page, "py") for line in block.splitlines())
    (tmp_path / "examples").mkdir()
    shutil.copy(example, tmp_path / "examples")
    (failure,) = blocks(page, "console")
    check_search(shell, failure, "Monotonic", options="--jobs 1")
    assert shell("killpoint explore examples/event_feed.py:ResumedFeed --jobs 1 --examples 6").returncode == 0


@pytest.mark.slow
def test_the_upgrade_loses_an_item_unless_it_is_split(shell, tmp_path):
    (failure,) = blocks("docs/how-to/test-a-rolling-upgrade.md", "console")
    shutil.copytree(ROOT / "examples/guides", tmp_path / "examples/guides")
    check_search(shell, failure, "Durable(add)", options="--jobs 1")
    for name in ("First", "Second"):
        assert shell(f"killpoint explore examples/guides/upgrade.py:{name} --examples 20 --jobs 1").returncode == 0


DOUBTS = "docs/how-to/act-on-a-doubt.md"


@pytest.mark.slow
def test_one_doubt_of_the_scenario_is_removed_and_one_waived(paste, shell, tmp_path):
    doubted, success, _ = blocks(DOUBTS, "console")
    paste(DOUBTS)
    check_transcript(shell, doubted, 2)
    paste(DOUBTS, '"guest"', '"editor"')
    with (tmp_path / "notes.py").open("a", encoding="utf-8") as source:
        source.write('    waive = ["no-faults"]\n')
    check_transcript(shell, success, 0)


@pytest.mark.slow
def test_the_doubt_of_the_marked_test_can_be_removed_or_waived(paste, shell):
    options = "--killpoint-seed=1 --killpoint-examples=20"
    paste(DOUBTS)
    check_transcript(shell, blocks(DOUBTS, "console")[-1], 1, options)
    paste(DOUBTS, "thread.start()", "thread.start()\n    for thread in threads:")
    assert shell(f"pytest --killpoint-strict {options}").returncode == 0
    paste(DOUBTS, "mark.killpoint", 'mark.killpoint(waive=["no-overlap"])')
    assert shell(f"pytest --killpoint-strict {options}").returncode == 0


@pytest.mark.slow
def test_the_pool_stays_broken_unless_it_drops_a_failed_connection(shell, tmp_path):
    (failure,) = blocks("docs/how-to/test-a-client.md", "console")
    source = (shutil.copytree(ROOT / "examples/guides", tmp_path / "examples/guides") / "pool.py").read_text(encoding="utf-8")
    assert "only when the clients were restarted" in check_search(shell, failure, "NoHang", options="--jobs 1")
    (tmp_path / "pool.py").write_text(source.replace("self.idle.append((reader, writer))  # even after an error", "writer.close()"))
    fixed = shell("killpoint explore pool.py:Pooled --examples 20 --jobs 1")
    assert fixed.returncode == 0, fixed.stdout
    assert "stuck-operation" not in fixed.stdout
