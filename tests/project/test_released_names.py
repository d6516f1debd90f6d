"""Every module path of version 0.1.0 still imports, with the names in its `__all__` and the public names that it defined.

`released_names.txt` has one line per module.  It is frozen: add nothing to it, and remove nothing from it.  A later name is public only if
the manual documents it (see docs/reference/compatibility.md).
"""

import hashlib
import pickle
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from killpoint.explore.nemeses.leader_pause import LeaderPause

LINES = Path(__file__).with_name("released_names.txt").read_text(encoding="utf-8").splitlines()
RELEASED = {module: names.split() for module, _, names in (line.partition(":") for line in LINES)}


def test_the_list_is_frozen():
    assert hashlib.sha256("\n".join(LINES).encode()).hexdigest()[:16] == "48529f585c598a07"


def test_every_released_name_imports():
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


@pytest.mark.slow
def test_an_old_path_works_as_the_first_import_and_raises_no_warning():
    code = "from killpoint.explore.machine import PropertyFailedError; from killpoint.explore.generate import LIMPING"
    assert subprocess.run([sys.executable, "-W", "error", "-c", code], check=False).returncode == 0
