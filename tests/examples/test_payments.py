"""The default search finds the mistakes in the example of payments, and the correction passes."""

import doctest
import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples/payments.py"
SHOWN = {
    "NewKeys": "...NoDuplicates(charges) fails...",
    "GivesUp": "...Durable(buy) fails...",
    "TrustsWebhooks": "...NoDuplicates(shipments) fails...",
}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "examples"), [*((name, 20) for name in SHOWN), ("Payments", 2)])
def test_only_the_corrected_shop_passes(tmp_path, name, examples):
    command = [sys.executable, "-m", "killpoint", "explore", f"{EXAMPLE}:{name}", f"--examples={examples}", "--jobs=1"]
    environment = {**os.environ, "KILLPOINT_SHRINKING": "0"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == int(name != "Payments"), done.stdout + done.stderr
    assert doctest.OutputChecker().check_output(SHOWN.get(name, "...verdict valid..."), done.stdout, doctest.ELLIPSIS), done.stdout
