"""A stored result serves every checkout whose files have the same content, and no other."""

import os
import shutil
import sys
from math import inf
from pathlib import Path

import pytest

from killpoint.sim.processes import fork_server, read_cache
from killpoint.sim.processes.file_states import read_inputs
from killpoint.sim.processes.read_cache import Entry, ReadCache


@pytest.fixture
def checkouts(tmp_path, monkeypatch):
    """Return the projects of two equal repositories."""
    monkeypatch.setattr(read_cache, "find_cache_folder", lambda _name: tmp_path)
    monkeypatch.setattr(fork_server, "build_preload", lambda: tmp_path)
    projects = tmp_path / "first/app", tmp_path / "builds/zwölf (2)/app"
    for project in projects:
        (project / "steps").mkdir(parents=True)
        (project / "current").symlink_to("steps")
        (project / "main.py").write_text("a")
        (project.parent / "rows").write_text("a")
    return projects


def open_cache(project):
    return ReadCache(["python", f"--file={project}/main.py"], str(project))


def store(project, content=b"", began=inf):
    paths = project / "main.py", project / "missing", project / "current", project.parent / "rows", *Path(sys.prefix).parents
    inputs = read_inputs([(f"{project}/steps", True), *((str(path), False) for path in paths)])
    open_cache(project).store(Entry([f"{project}/main.py"], {"table": content}, inputs), began)


def test_another_checkout_gets_the_result_with_its_own_paths(checkouts):
    first, second = checkouts
    store(first, b"rows")
    shutil.rmtree(first.parent)
    (second / "steps/__pycache__").mkdir()
    assert open_cache(second).load()[:2] == ([f"{second}/main.py"], {"table": b"rows"})


@pytest.mark.parametrize("name", ["main.py", "missing", "steps/new", "../rows"])
@pytest.mark.parametrize(("edited", "loading"), [(0, 0), (1, 1), (0, 1)])  # a program may name the first checkout's path in full
def test_a_changed_input_makes_the_result_stale(checkouts, name, edited, loading):
    store(checkouts[0])
    (checkouts[edited] / name).write_text("changed")
    assert open_cache(checkouts[loading]).load() is None


def test_a_link_to_another_folder_makes_the_result_stale(checkouts):
    project = checkouts[0]
    store(project)
    (project / "current").unlink()
    (project / "current").symlink_to("..")
    assert open_cache(project).load() is None


def test_a_result_that_contains_its_location_stays_there(checkouts):
    store(checkouts[0], os.fsencode(checkouts[0]))
    assert [open_cache(project).load() is not None for project in checkouts] == [True, False]


def test_a_result_is_not_stored_after_an_edit_during_the_command(checkouts):
    store(checkouts[0], began=0.0)
    assert open_cache(checkouts[0]).load() is None
