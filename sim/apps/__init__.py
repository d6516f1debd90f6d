"""Run an existing entry point as a host, with the interpreter state that a process of its own would have.

`entry.py` has `killpoint.app`.  `interpreter_state.py` swaps the arguments, the environment and the modules whenever the host runs.
`imports.py` decides which modules belong to the host and which are shared.  `probe.py` finds the installed packages that hold state.
"""

from ..base.platform import require_platform

require_platform()
