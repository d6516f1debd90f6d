"""The tests in trio's wheel pass in a host, except for those in `trio_exceptions.toml`.

They run in a process of their own, because they replace parts of the standard library.  A host cannot reach the real network.
"""

import os
import re
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
import trio
from trio_in_hosts import EXCEPTIONS

PATTERNS = [pattern for exception in EXCEPTIONS for pattern in exception["tests"]]
MODULES = sorted(Path(trio.__file__).parent.glob("**/_tests/test_*.py"))


def is_excepted(module):
    return any(fnmatchcase(f"{module.stem}::*", pattern) for pattern in PATTERNS)


@pytest.mark.slow
def test_the_tests_of_trio_pass_in_a_host(tmp_path):
    paths = [module for module in MODULES if not is_excepted(module)]
    search_path = os.pathsep.join(filter(None, [str(Path(__file__).parent), os.environ.get("PYTHONPATH")]))
    environment = {**os.environ, "PYTHONPATH": search_path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "-c", os.devnull, "-p", "no:cacheprovider", "-p", "trio_in_hosts"]
    result = subprocess.run([*command, *paths], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=600, check=False)
    assert result.returncode == 0, result.stdout[-20_000:] + result.stderr[-2_000:]
    print(result.stdout.splitlines()[-1])
    assert int(re.search(r"(\d+) passed", result.stdout)[1]) > 400
