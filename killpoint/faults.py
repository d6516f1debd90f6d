"""Make `killpoint.faults` importable, so that the printed steps of a state machine can be pasted after `from killpoint.faults import *`."""

import sys

from .sim import faults
from .sim.faults import *  # noqa: F403  # for type checkers

sys.modules[__name__] = faults
