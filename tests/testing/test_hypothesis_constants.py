"""Hypothesis draws the literals of the user's modules, but does not parse Killpoint's."""

import os
import subprocess
import sys

import pytest

POOL = "from killpoint.sim.scenario.argument_pools import argument_pool; argument_pool(st.integers())"
# A derandomized test, as in CI, would draw only the literals of the code that it refers to.
MACHINE = "from killpoint import ClusterMachine; settings(derandomize=False)(given(st.integers())(lambda number: None))()"


@pytest.mark.medium
@pytest.mark.parametrize("use", [POOL, MACHINE], ids=["pool", "machine"])
def test_only_the_users_modules_are_parsed(tmp_path, use):
    (tmp_path / "shop.py").write_text("LIMIT = 123456")
    script = f"import shop; from hypothesis import given, settings, strategies as st; {use}"
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, env=os.environ | {"HYPOTHESIS_STORAGE_DIRECTORY": "kept"}, check=True)
    parsed = "".join(path.read_text() for path in tmp_path.glob("kept/constants/*"))
    assert "123456" in parsed
    assert "/sim/" not in parsed
