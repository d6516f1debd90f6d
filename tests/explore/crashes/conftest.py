"""Give each test its own folder, and disable the watchdog, whose thread would prevent forking."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from crash_runs import Written

from killpoint.explore.catalog import find_scenario
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.scenario import Scenario


@pytest.fixture
def written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Written]:
    """Return a function that writes source code to a file and loads its scenario."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))
    monkeypatch.setattr(watchdog, "limit", 0.0)
    names = []

    def write(name: str, text: str) -> type[Scenario]:
        Path(f"{name}.py").write_text(text, encoding="utf-8")
        names.append(name)
        return find_scenario(f"{name}.py:Store" if "class Store" in text else f"{name}.py")

    yield write
    for name in names:
        sys.modules.pop(name, None)
