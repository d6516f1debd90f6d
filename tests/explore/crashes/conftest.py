"""A folder of its own for each test, and no watchdog: its thread would keep processes from being copied."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from crash_runs import Written

from killpoint.explore.catalog import find_scenario
from killpoint.sim.runtime.watchdog import watchdog
from killpoint.sim.scenario import Scenario


@pytest.fixture
def written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Written]:
    """Write a text to a file of this name, and find the scenario in it."""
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
