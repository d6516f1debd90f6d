"""Import the systems under test.

They import their neighbours by bare names, as a user's files do.  So their folders must be on the path.
"""

import sys
from importlib import import_module
from pathlib import Path
from types import ModuleType

from benchmarks import ROOT

_PROTOCOLS = ROOT / "benchmarks" / "systems" / "protocols"
_PRODUCTION = ROOT / "benchmarks" / "systems" / "production"
_TESTS = [
    ROOT / "tests" / name
    for name in ("", "explore", "explore/shrink", "explore/nemeses", "explore/campaign", "sim/threaded", "explore/detection")
]

PROTOCOLS = tuple(sorted(path.stem for path in _PROTOCOLS.glob("*.py")))
PRODUCTION = tuple(sorted(path.stem for path in _PRODUCTION.glob("[!_]*.py")))
HELD_OUT = ("chain_replication", "ledger_log", "zab")
"""The protocols that must stay out of all tuning."""
SHAPES = "story_shapes"


def load(system: str) -> ModuleType:
    """Import one of `PROTOCOLS` or `PRODUCTION`, or `SHAPES`."""
    if system == SHAPES:
        return import_module("benchmarks.search._story_shapes")
    return _import_from([_PROTOCOLS, _PRODUCTION], system)


def load_test_module(name: str) -> ModuleType:
    """Import a module of the tests that has scenarios."""
    return _import_from(_TESTS, name)


def _import_from(folders: list[Path], name: str) -> ModuleType:
    sys.path.extend(str(folder) for folder in folders if str(folder) not in sys.path)
    return import_module(name)
