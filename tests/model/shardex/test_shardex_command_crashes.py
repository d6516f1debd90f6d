"""Crash sweeps of the `shardex` commands.  `swept_commands.py` states the promises."""

from pathlib import Path

import pytest

import killpoint

SCRIPT = Path(__file__).with_name("swept_commands.py")


@pytest.mark.slow
@pytest.mark.parametrize("most", [16, None], ids=["short", "full"])
def test_the_commands_keep_their_promises_after_a_crash(tmp_path, most):
    killpoint.check_crashes(SCRIPT, most=most, jobs=1, out=tmp_path)


@pytest.mark.slow
def test_a_build_that_publishes_an_empty_index_is_caught(tmp_path, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    with pytest.raises(AssertionError, match=r"the index holds \[\] after saved"):
        killpoint.check_crashes(f"{SCRIPT}:build_in_two_steps,check", kinds="kill", most=6, fail_fast=True, jobs=1, out=tmp_path)
