"""Create the store at a machine's first start, as an installation does, and run `statehoused`."""

import os
import sys
from importlib.metadata import entry_points
from pathlib import Path

INSTALLED = Path("installed")
statehoused = entry_points(group="console_scripts")["statehoused"].load()

if not INSTALLED.exists():
    assert statehoused(["--init"]) == 0
    INSTALLED.touch()
    os.sync()
sys.exit(statehoused([]))
