"""The examples give the results that their docstrings and docs/explanation/bugs-found.md describe.

The tests of old releases need the folder of `pip install --target DIR -r examples/bugs/requirements.txt` in KILLPOINT_OLD_PACKAGES.
Install examples/bugs/raft-requirements.txt and tuf-requirements.txt there too, with `--no-deps`.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]

# For each script: text in the reason of a failure after a kill, and after a power loss.  HOLDS means no failure, and None is not tried.
HOLDS = ""
SCRIPTS = {
    "bugs/huey_enqueue.py": ("EOFError", None),
    "bugs/keyrings_file.py": ("an earlier password is gone", None),
    "bugs/pysyncobj_journal.py": ("cannot mmap an empty file", None),
    "bugs/semidbm_compact.py": ("a deleted key is back", None),
    "bugs/tinydb_truncate.py": ("JSONDecodeError: Extra data", None),
    "bugs/zodb_pack.py": ("committed transactions are gone", None),
    "survey/atomicwrites_write.py": (HOLDS, HOLDS),
    "survey/cachelib_files.py": (HOLDS, HOLDS),
    "survey/configobj_write.py": ("an earlier setting is gone", None),
    "survey/dirq_simple.py": (HOLDS, "an item is gone or damaged"),
    "survey/diskcache_set.py": (HOLDS, "an entry is gone"),
    "survey/dotenv_set_key.py": (HOLDS, "an earlier variable is gone"),
    "survey/persistqueue_file.py": (HOLDS, "an item is gone"),
    "survey/pickledb_save.py": (HOLDS, "a saved key is gone"),
    "survey/queuelib_fifo.py": ("does not come out", None),
    "survey/safer_write.py": (HOLDS, "FileNotFoundError"),
    "survey/sqlitedict_commit.py": (HOLDS, "a committed key is gone"),
    "survey/tomlkit_write.py": ("an earlier setting is gone", None),
}

SCHEDULES = {
    "pysyncobj-commit-index.json": "the commit index of",
    "pysyncobj-match-index.json": "the match index of",
    "redis-cancellation.json": "a read returned 'OK'",
}

RAFT_SCHEDULES = {
    "consensual-latency.json": "AssertionError: broadcast time",
    "consensual-old-term.json": "Agreement(decided) fails",
    "consensual-rejected-vote.json": "object has no attribute 'new'",
    "oxidedb-power-loss.json": "a get returned None",
    "raftos-missing-write.json": "a get returned None",
    "raftos-request-id.json": "KeyError: 'request_id'",
}


def run_python(*arguments, packages=None):
    paths = [path for path in (packages, os.environ.get("PYTHONPATH")) if path]
    environment = {**os.environ, "PYTHONHASHSEED": "0", "KILLPOINT_SHRINKING": "0", "PYTHONPATH": os.pathsep.join(paths)}
    return subprocess.run([sys.executable, *arguments], cwd=ROOT, env=environment, capture_output=True, text=True, check=False)


def run_killpoint(*arguments, packages=None):
    done = run_python("-m", "killpoint", *arguments, packages=packages)
    return done.returncode, done.stdout + done.stderr


@pytest.fixture
def old_packages():
    folder = os.environ.get("KILLPOINT_OLD_PACKAGES")
    if not folder:
        pytest.skip("set KILLPOINT_OLD_PACKAGES to the folder of `pip install --target DIR -r examples/bugs/requirements.txt`")
    return str(Path(folder).resolve())


@pytest.mark.smoke
def test_the_correct_cluster_passes(tmp_path):
    code, output = run_killpoint("explore", "examples/pysyncobj_cluster.py:Cluster", "--examples=2", f"--out={tmp_path}")
    assert code == 0, output


def test_the_cluster_with_local_reads_fails(tmp_path):
    code, output = run_killpoint("explore", "examples/pysyncobj_cluster.py:LocalReads", "--examples=20", f"--out={tmp_path}")
    assert code == 1, output
    assert "Linearizable(Register) fails" in output


def test_a_cluster_without_dump_files_does_not_recover_from_trimmed_journals():
    code, output = run_killpoint("replay", "examples/schedules/pysyncobj-trimmed-journal.json")
    assert code == 1, output
    assert "Progress" in output


@pytest.mark.parametrize("schedule", SCHEDULES)
def test_the_old_release_fails(schedule, old_packages):
    code, output = run_killpoint("replay", f"examples/schedules/{schedule}", packages=old_packages)
    assert code == 1, output
    assert SCHEDULES[schedule] in output


@pytest.mark.parametrize("schedule", SCHEDULES)
def test_the_current_release_passes(schedule):
    code, output = run_killpoint("replay", f"examples/schedules/{schedule}")
    assert code == 0, output


@pytest.mark.parametrize("schedule", RAFT_SCHEDULES)
def test_the_raft_library_fails(schedule, old_packages):
    code, output = run_killpoint("replay", f"examples/schedules/{schedule}", packages=old_packages)
    assert code == 1, output
    assert RAFT_SCHEDULES[schedule] in output


@pytest.mark.parametrize(("schedule", "text"), [("tuf-revoked-key.json", "was revoked"), ("tuf-missing-root.json", "metadata/root.json")])
def test_the_tuf_updater_fails_and_its_correction_passes(schedule, text, old_packages, tmp_path):
    code, output = run_killpoint("replay", f"examples/schedules/{schedule}", packages=old_packages)
    assert code == 1, output
    assert text in output
    saved = json.loads((ROOT / "examples/schedules" / schedule).read_text(encoding="utf-8"))
    (tmp_path / schedule).write_text(json.dumps({**saved, "scenario": "examples/bugs/tuf_updater.py:Corrected"}), encoding="utf-8")
    code, output = run_killpoint("replay", str(tmp_path / schedule), packages=old_packages)
    assert code == 0, output


def test_oxidedb_passes_without_power_losses(old_packages, tmp_path):
    code, output = run_killpoint(
        "explore", "examples/bugs/oxidedb_store.py:Store", "--examples=2", f"--out={tmp_path}", packages=old_packages
    )
    assert code == 0, output


def test_the_sweep_names_the_rename_in_zodb(tmp_path):
    code, output = run_killpoint("crashes", "examples/bugs/zodb_pack.py", "--kinds=kill", f"--out={tmp_path}")
    assert code == 1, output
    assert "before rename of Data.fs.pack -> Data.fs" in output


def test_the_scripts_hold_or_fail_as_listed():
    cases = [(script, kind, text) for script, texts in SCRIPTS.items() for kind, text in zip(("kill", "power-loss"), texts, strict=True)]
    cases = [case for case in cases if case[2] is not None]
    done = run_python(str(Path(__file__).with_name("crash_scripts.py")), *(f"{kind}:examples/{script}" for script, kind, _ in cases))
    assert done.returncode == 0, done.stderr
    for (script, kind, text), reasons in zip(cases, json.loads(done.stdout), strict=True):
        assert reasons == [] if text == HOLDS else any(text in reason for reason in reasons), (script, kind, reasons)


@pytest.mark.smoke
def test_every_script_is_listed_here_and_on_the_page():
    scripts = [path for path in ROOT.glob("examples/*/*.py") if path.parent.name in ("bugs", "survey") and "def check(" in path.read_text()]
    assert sorted(f"{path.parent.name}/{path.name}" for path in scripts) == sorted(SCRIPTS)
    page = (ROOT / "docs/explanation/bugs-found.md").read_text(encoding="utf-8")
    assert [path.name for path in scripts if f"`{path.name}`" not in page] == []
