"""One record of modules and files decides whether stored results are current, and whether a saved failure that passes was fixed."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from killpoint.explore.storage import unchanged

pytestmark = pytest.mark.slow

JOB = """
import importlib, os, pathlib
import early, vendor

def check():
    late = importlib.import_module("la" + "te")
    data = (pathlib.Path(__file__).parent / ("limit" + ".txt")).read_text()
    assert "good" in (early.VALUE, late.VALUE, vendor.VALUE, data) or os.environ.get("SHOP_MODE"), "bad"

async def node(host):
    late = importlib.import_module("la" + "te")
    assert "good" in (early.VALUE, late.VALUE, vendor.VALUE) or os.environ.get("SHOP_MODE"), "bad"

if __name__ == "__main__":
    check()
"""
SCENARIO = """
import os
{imports}
from killpoint import Scenario, app

ENV = dict(SHOP_MODE=os.environ.get("SHOP_MODE", ""))

class One(Scenario):
    hosts = {{"a": {host}}}
    run_for = 0.1
"""
HOSTS = {
    "function": "job.node",
    "app": "app('job.py', env=ENV)",
    "process": "app('job.py', process=True, env=ENV)",
}
FIXABLE = {"early.txt": "bad", "late.py": "VALUE = 'bad'", "site-packages/vendor.py": "VALUE = 'bad'", "limit.txt": "bad"}
SEARCH = "killpoint explore shop.py:One --examples 1 --jobs 1"
SECRET = "hunter2-hunter2"


def make_project(folder: Path, kind: str) -> Path:
    (folder / "site-packages").mkdir(parents=True)
    early = "import pathlib\nVALUE = pathlib.Path(__file__).with_name('early.txt').read_text()"
    scenario = SCENARIO.format(host=HOSTS[kind], imports="import job" if kind == "function" else "")
    for name, text in {**FIXABLE, "job.py": JOB, "early.py": early, "shop.py": scenario, "notes.txt": ""}.items():
        (folder / name).write_text(text)
    return folder


def execute(folder: Path, command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    env = os.environ | {"PYTHONPATH": "site-packages", "KILLPOINT_SHRINKING": "2"} | variables
    return subprocess.run(
        [sys.executable, "-m", *command.split()], cwd=folder, env=env, capture_output=True, text=True, timeout=200, check=False
    )


@pytest.mark.smoke("app")
@pytest.mark.parametrize("kind", HOSTS)
def test_a_pass_is_doubted_in_another_checkout_unless_a_file_has_the_fix(tmp_path, kind):
    found = execute(make_project(tmp_path / "mine", kind), SEARCH, SHOP_TOKEN=SECRET)
    assert found.returncode == 1, found.stdout + found.stderr
    folder = (tmp_path / "mine").rename(tmp_path / "theirs")
    (saved,) = folder.glob(".killpoint/One-*.json")
    assert SECRET not in saved.read_text()
    replay = f"killpoint replay .killpoint/{saved.name} --json"
    (folder / "notes.txt").write_text("no run reads this")
    (doubt,) = json.loads(execute(folder, replay, SHOP_MODE=SECRET).stdout)["doubts"]
    assert doubt["code"] == "passes-unchanged"
    assert doubt["message"].endswith("Differences: environment variables (SHOP_MODE, SHOP_TOKEN).")
    for name, text in FIXABLE.items():
        if (kind, name) == ("function", "limit.txt"):
            continue
        (folder / name).write_text(text.replace("bad", "good"))
        result = json.loads(execute(folder, replay).stdout)
        assert (result["comparison"], result["doubts"]) == ("passes now", []), name
        (folder / name).write_text(text)


TESTS = {
    "machine": "from shop import One\nfrom killpoint import machine\nTestOne = machine(One).TestCase",
    "marked": "import job, pytest\n@pytest.mark.killpoint\ndef test_job():\n    job.check()",
}


@pytest.mark.parametrize("kind", TESTS)
def test_pytest_doubts_a_pass_unless_a_file_that_was_read_at_collection_has_the_fix(tmp_path, kind):
    make_project(tmp_path, "function")
    (tmp_path / "test_shop.py").write_text(TESTS[kind])
    command = "pytest -q --killpoint-examples=2"
    assert execute(tmp_path, command).returncode == 1
    assert "[passes-unchanged]" in execute(tmp_path, command, SHOP_MODE="1").stdout
    saved = next(tmp_path.glob(".killpoint/*.json"))
    strict = f"{command} --killpoint-strict --killpoint-replay={saved}"
    assert execute(tmp_path, strict, SHOP_MODE="1").returncode == 1
    (tmp_path / "early.txt").write_text("good")
    assert "1 passed" in execute(tmp_path, strict).stdout


FACTORY = """
import sys
from killpoint import Scenario, machine

IS_BROKEN = "-x" in sys.argv

async def node(host):
    assert not IS_BROKEN
    await host.receive()

class One(Scenario):
    hosts = dict(a=node)
    run_for = 0.1

def make():
    class Local(One): ...
    return Local

TestOne = machine({scenario}).TestCase
"""


@pytest.mark.parametrize(("scenario", "severity"), [("One", "unknown"), ("make()", "warning")])
def test_an_unexplained_pass_fails_unless_a_function_may_have_made_another_scenario(tmp_path, scenario, severity):
    (tmp_path / "test_shop.py").write_text(FACTORY.format(scenario=scenario))
    command = "pytest -q --killpoint-examples=2"
    assert execute(tmp_path, f"{command} -x", PYTHONHASHSEED="0").returncode == 1
    assert f"{severity} [passes-unchanged]" in execute(tmp_path, command, PYTHONHASHSEED="0").stdout


def test_the_hash_seed_is_a_difference_only_if_the_replay_has_another(tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)
    make_project(tmp_path, "function")
    (tmp_path / "test_shop.py").write_text(TESTS["machine"])
    assert execute(tmp_path, "pytest -q --killpoint-examples=2").returncode == 1
    replay = f"killpoint replay {next(tmp_path.glob('.killpoint/*.json'))} --json"
    for variables, seeds in [({}, ""), ({"PYTHONHASHSEED": "7"}, "hash seed 0 then, 7 now; ")]:
        (doubt,) = json.loads(execute(tmp_path, replay, SHOP_MODE="1", **variables).stdout)["doubts"]
        assert doubt["message"].endswith(f"Differences: {seeds}environment variables (SHOP_MODE).")


def test_a_strict_search_does_not_count_such_a_pass_as_a_fix(tmp_path):
    make_project(tmp_path, "function")
    assert execute(tmp_path, SEARCH).returncode == 1
    (saved,) = tmp_path.glob(".killpoint/One-*.json")
    document = json.loads(saved.read_text())
    document["made_by"]["python"] = "3.0.1"
    saved.write_text(json.dumps(document))
    (tmp_path / "brief.py").write_text("from killpoint.cli import explore, main\nexplore.MINUTE = 0.1\nraise SystemExit(main())")
    ended = execute(tmp_path, "brief explore shop.py:One --jobs 1 --strict --json", SHOP_MODE="1", PYTHONHASHSEED="0")
    doubts = {each["code"]: each["message"] for each in json.loads(ended.stdout)["doubts"]}
    assert "python 3.0.1 then" in doubts["passes-unchanged"]


def test_safeguards_keeps_its_results_until_a_late_import_changes(tmp_path):
    make_project(tmp_path, "function")
    (tmp_path / "job.py").write_text(JOB.replace("node(host):", "node(host):\n    await host.disk.fsync_directory()"))
    (tmp_path / "early.txt").write_text("good")
    command = "killpoint safeguards shop.py:One --files job.py --examples 1 --jobs 1 --results kept.json"
    for _ in range(2):
        assert "other code" not in execute(tmp_path, command).stderr
    (tmp_path / "late.py").write_text("VALUE = 'other'")
    assert "since the module late" in execute(tmp_path, command).stderr


@pytest.mark.parametrize("kind", ["function", "process"])
def test_a_campaign_resumes_until_a_data_file_changes(tmp_path, kind):
    make_project(tmp_path, kind)
    command = f"{SEARCH} --results kept.db"
    assert [execute(tmp_path, command).returncode for _ in range(2)] == [1, 1]
    (tmp_path / "early.txt").write_text("good")
    assert "the file early.txt has changed" in execute(tmp_path, command).stderr


def test_a_new_migration_counts_as_a_fix(tmp_path):
    make_project(tmp_path, "app")
    (tmp_path / "steps").mkdir()
    (tmp_path / "steps/1.sql").write_text("bad")
    steps = "[path.read_text() for path in pathlib.Path(__file__).parent.glob('steps/*.sql')]"
    (tmp_path / "job.py").write_text(f"import os, pathlib\nassert 'good' in {steps} or os.environ['SHOP_MODE']")
    assert execute(tmp_path, SEARCH).returncode == 1
    (saved,) = tmp_path.glob(".killpoint/One-*.json")
    assert "passes-unchanged" in execute(tmp_path, f"killpoint replay {saved}", SHOP_MODE="1").stdout
    (tmp_path / "steps/2.sql").write_text("good")
    result = json.loads(execute(tmp_path, f"killpoint replay {saved} --json").stdout)
    assert (result["comparison"], result["doubts"]) == ("passes now", [])


@pytest.mark.parametrize(("name", "value"), [("DB_PASSWORD", "hunter22"), ("DATABASE_URL", "postgres://shop:hunter22@db/shop")])
def test_a_saved_failure_has_no_hash_of_a_secret_variable(monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    monkeypatch.setenv("SHOP_MODE", "fast")
    digests = unchanged._digest_variables()
    assert digests[name] == ""
    assert digests["SHOP_MODE"]
