"""`.ci/run` runs each chosen part once, and fails if any command of any part fails."""

import os
import shutil
import subprocess
import tempfile

import pytest
from project_files import ROOT

pytestmark = pytest.mark.medium

PARTS = """
install_broken() { false; echo "went on"; }
check() {
    echo "ran $1"
    echo x >>"$record"
    if [ "$1" = "$BROKEN" ]; then
        need broken
        echo "went on"
    fi
}
"""


@pytest.fixture
def run(tmp_path):
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    with (tmp_path / ".ci/parts.sh").open("a") as file:
        file.write(PARTS)
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)

    def run(*arguments, broken="", **variables):
        environment = os.environ | {"BROKEN": broken, "CI": "", "NIGHTLY": ""} | variables
        return subprocess.run(["bash", tmp_path / ".ci/run", *arguments], env=environment, capture_output=True, text=True, check=False)

    return run


def list_runs(done):
    return sorted(line.removeprefix("ran ") for line in done.stdout.splitlines() if line.startswith("ran "))


@pytest.mark.parametrize(("broken", "code"), [("", 0), ("static", 1), ("real-time", 1)])
def test_every_part_runs_once_and_stops_at_its_first_error(run, broken, code):
    done = run(broken=broken)
    assert done.returncode == code, done.stderr
    assert list_runs(done) == sorted(run("--list").stdout.split())
    assert "went on" not in done.stdout


def test_a_part_runs_alone_and_a_wrong_name_is_refused(run):
    assert list_runs(run("manual")) == ["manual"]
    assert run("manual", "manul").returncode == 2


def test_only_the_failed_parts_are_repeated_until_none_is_left(run):
    assert run(broken="static").returncode == 1
    again = run("--failed", broken="static")
    assert (list_runs(again), again.returncode) == (["static"], 1)
    repaired = run("--failed")
    assert (list_runs(repaired), repaired.returncode) == (["static"], 0)
    assert "nothing was run" in run("--failed").stdout
    run("manual", broken="manual")
    assert list_runs(run("--failed")) == ["manual"]


def test_a_part_keeps_the_record_of_its_tests_only_when_it_is_resumed(run, tmp_path):
    record = tmp_path / ".git/ci/static.jsonl"
    run(broken="static")
    run("--failed", broken="static")
    assert record.read_text() == "x\nx\n"
    run("static")
    assert record.read_text() == "x\n"


@pytest.mark.parametrize(("result", "is_kept"), [("failed", True), ("passed", False)])
def test_a_session_that_fails_without_a_failed_test_loses_its_record(tmp_path, result, is_kept):
    session = f"""recorded() {{ echo '{{"result": "{result}"}}' >>"$record"; return 1; }}"""
    script = f"set -euo pipefail; record=$0; source .ci/parts.sh; {session}; resumed pytest"
    assert subprocess.run(["bash", "-c", script, tmp_path / "record"], cwd=ROOT, check=False).returncode == 1
    assert (tmp_path / "record").exists() is is_kept


def test_a_part_that_has_not_run_counts_as_failed(run):
    run("manual")
    assert list_runs(run("--failed")) == sorted(set(run("--list").stdout.split()) - {"manual"})


def test_ci_runs_all_parts_despite_earlier_results(run):
    run(broken="static")
    assert list_runs(run("--failed", CI="true")) == sorted(run("--list").stdout.split())


@pytest.mark.parametrize("nightly", ["", "1"])
def test_the_groups_together_have_every_part_once(run, nightly):
    groups = run("--groups", NIGHTLY=nightly).stdout.split()
    assert len(groups) > 1
    assert list_runs(run(*groups, NIGHTLY=nightly)) == sorted(run("--list", NIGHTLY=nightly).stdout.split())


def test_the_night_adds_the_costly_parts(run):
    added = set(run("--list", NIGHTLY="1").stdout.split()) - set(run("--list").stdout.split())
    assert {"lowest", "trio", "sanitizers", "mistakes"} <= added


def test_the_ordinary_user_is_not_root_and_can_write_at_home():
    with tempfile.TemporaryDirectory() as home:  # only its owner can enter pytest's own folder
        script = 'source .ci/environments.sh && as_ordinary_user "$0" sh -c \'touch "$0/file" && id -u\' "$0"'
        done = subprocess.run(["bash", "-c", script, home], cwd=ROOT, capture_output=True, text=True, check=True)
    assert int(done.stdout) != 0
