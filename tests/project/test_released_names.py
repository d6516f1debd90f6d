"""Every module path of version 0.1.0 still imports, with the names in its `__all__` and the public names that it defined.

`released_names.txt` has one line per module.  It is frozen: add nothing to it, and remove nothing from it.  A later name is public only if
`docs/api.toml` lists it (see docs/reference/compatibility.md).

`released_members.txt` has one line per class that a package exported or the manual documented in any release, with its public members.
Each release adds the members that `docs/api.toml` has gained.
"""

import hashlib
import inspect
import pickle
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import pytest

from killpoint.explore.nemeses.leader_pause import LeaderPause
from killpoint.model.raft import Log, Raft
from killpoint.properties import graph
from killpoint.sim.disk import DiskImage

LINES = Path(__file__).with_name("released_names.txt").read_text(encoding="utf-8").splitlines()
RELEASED = {module: names.split() for module, _, names in (line.partition(":") for line in LINES)}


def test_the_list_is_frozen():
    assert hashlib.sha256("\n".join(LINES).encode()).hexdigest()[:16] == "48529f585c598a07"


def test_every_released_name_imports():
    pytest.importorskip("numba")
    modules = {name: import_module(name) for name in RELEASED}
    assert [f"{module}.{name}" for module, names in RELEASED.items() for name in names if not hasattr(modules[module], name)] == []


def test_an_old_path_gives_the_same_class_by_name_by_star_and_by_pickle():
    namespace = {}
    exec("from killpoint.explore.sleepers import *", namespace)
    assert namespace["Sleepers"] is import_module("killpoint.explore.sleepers").Sleepers is LeaderPause
    assert pickle.loads(b"ckillpoint.explore.sleepers\nSleepers\n.") is LeaderPause


def test_a_name_that_was_in_no_all_imports_by_name_but_not_by_star():
    for module, name in [("killpoint.explore.shrink", "PATIENCE"), ("killpoint.explore.census", "PATIENCE")]:
        namespace = {}
        exec(f"from {module} import *", namespace)
        assert name not in namespace
        assert getattr(import_module(module), name) > 0


@pytest.mark.smoke
@pytest.mark.slow
def test_an_old_path_works_as_the_first_import_and_raises_no_warning():
    code = "from killpoint.explore.machine import PropertyFailedError; from killpoint.explore.generate import LIMPING"
    assert subprocess.run([sys.executable, "-W", "error", "-c", code], check=False).returncode == 0


def test_the_results_of_a_search_keep_their_path_without_an_import(monkeypatch):
    package = import_module("killpoint")
    monkeypatch.delitem(vars(package), "loading", raising=False)
    assert package.loading.SearchResults is resolve_name("killpoint.run:SearchResults")


def has_member(kind, name):
    """Return True for a member of the class, a declared field, or an attribute that a method assigns."""
    ours = [base for base in kind.__mro__ if base.__module__.startswith("killpoint.")]
    if hasattr(kind, name) or any(name in inspect.get_annotations(base) for base in ours):
        return True
    return any(re.search(rf"self\.{name}\b[^=\n]* = ", inspect.getsource(base)) for base in ours)


@pytest.mark.medium
def test_every_released_member_of_an_exported_class_exists():
    missing = []
    for line in Path(__file__).with_name("released_members.txt").read_text(encoding="utf-8").splitlines():
        path, _, members = line.partition(":")
        missing += [f"{path}.{name}" for name in members.split() if not has_member(resolve_name(path), name)]
    assert missing == []
    assert not has_member(Raft, "count_votes")


def test_overrides_under_the_old_and_the_new_name_all_run_once_for_callers_of_either():
    class Old(Log):
        def chain(self, index):
            return "old " + super().chain(index)

    class New(Old):
        def chain_hash(self, index):
            return "new " + super().chain_hash(index)

    class Mixin:
        def chain(self, index):
            return "mixin " + super().chain(index)

    class Both(Mixin, New):
        pass

    assert Both().chain(0) == Both().chain_hash(0) == "mixin new old " + Log().chain_hash(0)
    assert Log().chain(0) == Log().chain_hash(0)


def test_the_history_graph_keeps_its_renamed_functions():
    assert (graph.subgraph_of, graph.event_words) == (graph.copy_subgraph, graph.describe_event)


def test_a_disk_image_damages_a_numbered_place():
    disk = DiskImage()
    assert (disk.flip(3), disk.lose_tail(3)) == (None, None)
    for path in "ab":
        disk.write(path, 0, bytes(3))
    assert disk.flip(48 + 25) == ("b", 1)
    assert disk.lose_tail(3) == ("b", 2)
    assert (disk.read("a"), disk.read("b")) == (bytes(3), b"\x02")


def test_the_released_patch_tables_keep_their_shapes():
    def load(name):
        return resolve_name(f"killpoint.sim.interpose.{name}")

    assert all(callable(load("posix:FUNCTIONS")[name]) for name in ("mkdir", "stat", "setuid"))
    assert [function for _, _, function in load("polling:SELECTORS")][:2] == ["select", "poll"]
    assert [name for _, name, _ in load("logs:REFUSED")] == ["shutdown"]
    assert {type(native).__name__ for native in load("randomness:NATIVES")} == {"Native"}
