"""The default search finds the mistakes in the guide on payments, and the correction passes."""

import doctest
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples/payments.py"
GUIDE = (ROOT / "docs/how-to/test-a-payment.md").read_text(encoding="utf-8")
SHOWN = dict(re.findall(r"payments\.py:(\w+)[^\n]*\n(.*?)```", GUIDE, re.DOTALL))
SHOWN |= {
    "NewKeys": "...NoDuplicates(charges) fails...",
    "GivesUp": "...Durable(buy) fails...",
    "TrustsWebhooks": "...NoDuplicates(shipments) fails...",
}


def test_the_guide_quotes_the_example():
    source = " ".join(EXAMPLE.read_text(encoding="utf-8").split())
    blocks = re.findall(r"```py\n(.*?)```", GUIDE, re.DOTALL)
    assert [" ".join(block.split()) in source for block in blocks] == [True]


@pytest.mark.slow
@pytest.mark.parametrize(("name", "examples"), [*((name, 20) for name in SHOWN), ("Payments", 2)])
def test_only_the_corrected_shop_passes(tmp_path, name, examples):
    command = [sys.executable, "-m", "killpoint", "explore", f"{EXAMPLE}:{name}", f"--examples={examples}", "--jobs=1"]
    environment = {**os.environ, "KILLPOINT_SHRINKING": "0"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == int(name != "Payments"), done.stdout + done.stderr
    assert doctest.OutputChecker().check_output(SHOWN.get(name, "...verdict valid..."), done.stdout, doctest.ELLIPSIS), done.stdout
