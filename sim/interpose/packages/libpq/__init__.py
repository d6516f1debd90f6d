"""Run libpq, PostgreSQL's C client, inside hosts, so that psycopg2 and psycopg 3 work unmodified.

`c_calls.py` puts hooks into the import tables of C libraries.  For libpq and its drivers, the hooks simulate the calls instead of reporting
escapes.  A thread that waits for the server is parked inside the hook of `poll`, with libpq's frames on its stack.

- `sockets.py` serves sockets and names from the simulated kernel.
- `system.py` serves the clocks, entropy, the user and configuration files, and `environment.py` the variables.
- `connections.py` keeps a connection in the process that opened it, and lets that process's threads share it.
- `state.py` records what each incarnation has opened.
- `hooks.py` and `trampoline.c` turn their Python functions into C functions.
"""

import re
from collections.abc import Mapping

from . import connections, environment, sockets, system
from .environment import PATCHES
from .hooks import Simulated, find_build_error, make_hook

__all__ = ["PATCHES", "find_build_error", "find_functions", "make_hook"]

_LIBRARIES: dict[str, Mapping[str, Simulated]] = {
    r"/libpq[.-][^/]*$": sockets.FUNCTIONS | system.CLOCKS | system.FUNCTIONS | environment.FUNCTIONS,
    r"/psycopg2/_psycopg\.[^/]*$": connections.FUNCTIONS | connections.PSYCOPG2 | system.CLOCKS,
    r"/psycopg_(binary|c)/(_psycopg|pq)\.[^/]*$": connections.FUNCTIONS | sockets.PSYCOPG | system.CLOCKS,
}


def find_functions(path: str) -> Mapping[str, Simulated]:
    """Return the functions that are simulated for the library at `path`, by name.  Most libraries have none."""
    for pattern, functions in _LIBRARIES.items():
        if re.search(pattern, path):
            return functions
    return {}
