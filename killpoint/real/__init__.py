"""Run a scenario's programs unchanged on the operating system's processes, sockets and files, behind the simulator's `Host` protocol.

A real run uses the same schedules, faults and checkers as a simulated run, so it tests how faithful the simulation is.  Start with
`run.py`.
"""

import os

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.real, not as {__name__}: a bare import makes a second copy of every class"
)

# A source checkout reaches this folder through a symlink.  Resolve it so that debugger breakpoints match.
__path__[:] = map(os.path.realpath, __path__)
