"""The files that users share reveal nothing about their machine, and still detect changed code."""

import json
import re
import shutil
import subprocess
import sys
from hashlib import sha256
from pathlib import Path

import pytest

from killpoint.explore.campaign.remote import Campaign, LoadedCode
from killpoint.explore.campaign.results import Results
from killpoint.explore.campaign.tasks import Finished
from killpoint.explore.catalog import find_scenario
from killpoint.explore.crashes.results import SweepTally, load_sweep_state, save_sweep_state
from killpoint.explore.safeguards.progress import Progress
from killpoint.explore.storage import unchanged
from killpoint.explore.storage.schedule_files import save
from killpoint.explore.storage.shared_text import shorten_reference
from killpoint.explore.storage.stale import has_code_changed
from killpoint.explore.support import import_path
from killpoint.explore.support.local_records import load_record, store_record
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.explore.support.sources import LoadedSources, ModuleSource, digest_file
from killpoint.report.campaigns.stats import Tally
from killpoint.sim import codec
from killpoint.sim.base.opened_files import OPENED
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

SETTINGS = "DB_PASSWORD=made-up-1987\n"
SCENARIO = """
import os
from killpoint import Scenario, app

async def node(host):
    assert not os.environ.get("BLUEBIRD"), f"{__file__} refuses made-up-1987"

class Shop(Scenario):
    hosts = {"a": node, "b": app("idle.py", env_file="shop.env")}
    run_for = 0.1
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    folder = tmp_path / "project"
    folder.mkdir()
    for name, text in {"shared_shop.py": SCENARIO, "idle.py": "", "helper.py": "", "shop.env": SETTINGS, "pytest.ini": ""}.items():
        (folder / name).write_text(text)
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(OPENED, "loaded_at", float("inf"))
    monkeypatch.setattr(OPENED, "env_files", set())
    yield folder
    sys.modules.pop("shared_shop", None)


def save_failure(*inputs):
    reference = f"{Path.cwd()}/shared_shop.py:Shop"
    scenario = find_scenario(reference)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("BLUEBIRD", "north")
        patch.setattr(unchanged, "list_inputs", lambda _: {str(Path(name).absolute()) for name in inputs})  # without other tests' files
        return save(run(Schedule(reference, 2**62 + 1), scenario), scenario, Path(".killpoint"), "Shop"), scenario


def describe_doubts(path, scenario):
    filed = codec.read(path)
    return " ".join(doubt.message for doubt in unchanged.list_replay_doubts(filed, run(filed.schedule, scenario), scenario))


def test_a_schedule_has_no_variable_path_or_hash_of_data(tmp_path):
    path, scenario = save_failure("shop.env")
    text = path.read_text()
    assert not re.search(rf"BLUEBIRD|{re.escape(str(tmp_path))}|made-up|\*\*\*\w", text)
    assert "BLUEBIRD" in describe_doubts(path, scenario)
    Path("shop.env").write_text(SETTINGS + "# another guess")
    assert not describe_doubts(path, scenario)
    assert "shop.env" in {Path(source.path).name for source in LoadedSources().update().values()}
    save_failure("shop.env")
    assert re.sub(r'"local inputs": "\w+"', "", path.read_text()) == re.sub(r'"local inputs": "\w+"', "", text)


def test_a_record_has_another_name_on_another_machine(tmp_path):
    name = store_record(["guess"])
    assert store_record(["guess"]) == name
    next(tmp_path.rglob(name)).write_text("[1")
    assert load_record(name, list[str]) is None
    shutil.rmtree(tmp_path / "cache")
    assert store_record(["guess"]) != name


def test_another_machine_doubts_a_pass_only_if_it_can_compare_all_code(tmp_path):
    saved = save_failure("helper.py", "shop.env")
    shutil.rmtree(tmp_path / "cache")
    assert not describe_doubts(*saved)
    saved = save_failure("helper.py")
    shutil.rmtree(tmp_path / "cache")
    assert "unchanged. This machine has no record" in describe_doubts(*saved)
    Path("helper.py").write_text("FIXED = True")
    assert not describe_doubts(*saved)


def test_an_older_file_keeps_its_meaning_and_the_manual_cleans_it(project):
    path, scenario = save_failure("shop.env")
    filed = codec.read(path)
    notes = {"inputs": json.dumps(load_record(filed.made_by["local inputs"], dict)), "import path": f"src:{project.parent}"}
    code = sha256(f"idle.py\0shared_shop.py\0{SCENARIO}shop.env\0{SETTINGS}".encode()).hexdigest()[:16]
    old = Path("tests/schedules/old.json")
    codec.write(old, filed.schedule.replace(scenario=f"{project}/shared_shop.py:Shop"), failure=filed.failure, code=code, notes=notes)
    assert not has_code_changed(codec.read(old), scenario)
    assert "BLUEBIRD" in describe_doubts(old, scenario)
    page = (Path(__file__).parents[2] / "CHANGELOG.md").read_text()
    subprocess.run([sys.executable, "-", old], input=re.search(r"(?s)<<'END'\n(.*?)\nEND", page)[1], text=True, check=True)
    cleaned = codec.read(old)
    assert (cleaned.schedule, cleaned.failure.digest, cleaned.code) == (filed.schedule, filed.failure.digest, "")
    assert cleaned.made_by == {**codec.versions(), "import path": "src"}


def test_a_reference_stays_absolute_only_if_a_replay_needs_it(project, monkeypatch):
    reference = f"{project}/shared_shop.py:Shop"
    assert shorten_reference(reference, project.parent / "a.json") == reference
    (project / "pyproject.toml").touch()
    (project / "tests").mkdir()
    monkeypatch.chdir("tests")
    assert shorten_reference(reference, Path("a.json")) == "shared_shop.py:Shop"
    Path("shared_shop.py").touch()
    assert shorten_reference(reference, Path("a.json")) == reference


def test_a_folder_outside_the_project_is_restored_from_the_local_record(tmp_path, monkeypatch):
    monkeypatch.setattr(import_path, "_added", set())
    monkeypatch.syspath_prepend(tmp_path)
    with use(ExploreOptions(node="test_app.py")):
        codec.write(Path("a.json"), Schedule("shared_shop.py:Shop", 1), notes=import_path.note_import_path())
    assert str(tmp_path) not in Path("a.json").read_text()
    sys.path.remove(str(tmp_path))
    import_path.restore_import_path(Path("a.json"))
    assert str(tmp_path) in sys.path


def store_campaign(path, sources):
    campaign = Campaign("shared_shop.py:Shop", 0)
    with Results.of(path, campaign, "") as results:
        for seed, name in enumerate(sources):
            results.add(seed, {0: Finished(Tally(), LoadedCode({name: sources[name]}))}, Tally())
    return lambda: Results.of(path, campaign, "").close()


def store_sweep(path, sources):
    save_sweep_state(path, {}, SweepTally(sources=sources))
    return lambda: load_sweep_state(path, {})


def store_safeguards(path, sources):
    progress = Progress.load(path, "", "", may_discard=False)
    progress.add_sources(LoadedCode(sources))
    progress.save(path)
    return lambda: Progress.load(path, "", "", may_discard=False)


@pytest.mark.parametrize("store", [store_campaign, store_sweep, store_safeguards])
def test_results_keep_paths_and_digests_of_data_in_the_local_record(project, tmp_path, store):
    module, data = (ModuleSource(str(project / name), digest_file(project / name)) for name in ("idle.py", "shop.env"))
    resume = store(Path("data"), {"idle": module, "the file shop.env": data})
    resume_without_data = store(Path("code"), {"idle": module})
    assert not re.search(f"{data.digest}|{re.escape(str(project))}".encode(), Path("data").read_bytes())
    resume()
    Path("shop.env").write_text("")
    with pytest.raises(ValueError, match=r"shop\.env has changed"):
        resume()
    shutil.rmtree(tmp_path / "cache")
    resume_without_data()
    with pytest.raises(ValueError, match="data files"):
        resume()
