"""A global that a module replaces after a fork belongs to one host, and is no reason to execute its package again."""

import importlib
from pathlib import Path

import pytest

from killpoint import Scenario, app
from killpoint.explore.catalog import find_scenario
from killpoint.explore.inspection.reloading import find_reloaded
from killpoint.sim.apps.fork_globals import renew_fork_globals

MODULE = """
import os
pool = []
log = []
LATER
def reset():
    global pool
    pool = []
    EXTRA
os.register_at_fork(after_in_child=reset)
"""


@pytest.mark.parametrize(
    ("name", "extra", "later", "renewed"),
    [
        ("pure_reset", "", "", ["pool"]),
        ("mixed_reset", "log.clear()", "", []),
        ("child_reset", "global log; log = ['forked']", "", []),
        ("aliased_reset", "", "add = pool.append", []),
        ("default_reset", "", "def add(to=pool): pass", []),
    ],
)
def test_only_a_handler_that_repeats_the_import_gives_new_values(tmp_path, monkeypatch, name, extra, later, renewed):
    (tmp_path / f"{name}.py").write_text(MODULE.replace("EXTRA", extra).replace("LATER", later))
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module(name)
    shared = module.pool
    swaps = renew_fork_globals(name)
    assert [key for _, key, value in swaps if value is not shared] == renewed
    assert module.pool is shared


@pytest.mark.medium
@pytest.mark.parametrize(
    ("later", "imported", "reloaded"),
    [("", "", "pooled:fork"), ("add(0)", "", "pooled"), ("", "import pooled.extra", "pooled"), ("", "import other", "pooled")],
)
def test_a_value_that_an_import_has_filled_is_not_renewed(write, later, imported, reloaded):
    write("site-packages/pooled/__init__.py", MODULE.replace("EXTRA", "").replace("LATER", f"def add(item): pool.append(item)\n{later}"))
    for path in ("pooled/extra.py", "other.py"):
        write(f"site-packages/{path}", "import pooled\npooled.add(0)")
    write("site-packages/harmless.py", "")
    script = write("script.py", f"import pooled\n{imported}\npooled.add(1)\nimport harmless")
    found = find_reloaded(type("Pooled", (Scenario,), {"hosts": {"a": app(script)}}))
    assert [name for name in found if name.startswith("pooled")] == [reloaded]


@pytest.mark.slow
def test_the_frameworks_of_the_fastapi_example_are_not_reloaded(monkeypatch):
    for package in ("fastapi", "sqlalchemy", "uvicorn"):
        pytest.importorskip(package)
    monkeypatch.chdir(Path(__file__).parents[2] / "examples/fastapi_orders")
    assert [name for name in find_reloaded(find_scenario("scenario.py:Orders")) if not name.endswith(":fork")] == []
