"""Every module of `killpoint.properties` can be the first one that a program imports."""

import subprocess
import sys

import pytest

# Forgetting the loaded modules before each import is much faster than starting one interpreter per module.
PROGRAM = """
import importlib, pathlib, sys
import killpoint.properties

root = pathlib.Path(killpoint.properties.__path__[0])
paths = [path.relative_to(root) for path in sorted(root.rglob("*.py"))]
names = [".".join(path.with_suffix("").parts) for path in paths if path.stem != "__init__" and "compiled" not in path.parts]
for name in names:
    for loaded in [module for module in sys.modules if module.startswith("killpoint.properties")]:
        del sys.modules[loaded]
    importlib.import_module(f"killpoint.properties.{name}")
    print(name)
"""


@pytest.mark.slow
def test_no_module_depends_on_the_import_order() -> None:
    result = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    assert "linearizability.first_invalid_prefix" in result.stdout.split()
