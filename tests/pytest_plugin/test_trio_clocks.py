"""A marked test accepts the clocks of pytest-trio's fixtures."""

import os
import subprocess
import sys

import pytest

CLOCKS = """
import pytest
import trio

pytestmark = [pytest.mark.killpoint(examples=3), pytest.mark.trio]


async def expire():
    with trio.move_on_after(90) as scope:
        await trio.Event().wait()
    assert scope.cancelled_caught


async def test_threshold_of_zero(mock_clock):
    mock_clock.autojump_threshold = 0
    await expire()


async def test_later_jump(autojump_clock):
    autojump_clock.autojump_threshold = 0.02
    await expire()


async def test_fast_rate(mock_clock):
    mock_clock.rate = 1000
    await expire()


async def test_a_day_passes(autojump_clock):
    assert trio.current_time() == 0
    await trio.sleep(86400)
    assert autojump_clock.current_time() == 86400
"""


@pytest.mark.medium
def test_a_clock_may_have_a_threshold_or_a_rate(tmp_path, monkeypatch):
    if "KILLPOINT_LOOP_PLUGINS" not in os.environ:
        pytest.skip("set KILLPOINT_LOOP_PLUGINS to a folder with pytest-asyncio and pytest-trio")
    monkeypatch.setenv("PYTHONPATH", os.environ["KILLPOINT_LOOP_PLUGINS"], prepend=os.pathsep)
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    (tmp_path / "test_clocks.py").write_text(CLOCKS)
    done = subprocess.run([sys.executable, "-m", "pytest", "--killpoint-seed=1"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "4 passed" in done.stdout, done.stdout + done.stderr
