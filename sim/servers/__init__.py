"""Real PostgreSQL and Redis servers as hosts, in virtual time.

The server is the unmodified executable.  A preloaded library (`lockstep.c`) parks each of its processes wherever it would wait, and
`lockstep.py` runs them one at a time.  The host's program (`program.py`) copies bytes between simulated TCP connections and the server's
private Unix socket (`relay.py`).  Each run starts from a snapshot of the server's files (`folders.py`), which `templates.py` builds once
per process.  `schemas.py` and the modules named after PostgreSQL and Redis have all that is specific to a server.

The rest of the simulator uses only the names below, and `Machine.server`.
"""

from .errors import ServerError
from .faults import find_refusal, list_refused_kinds
from .program import ServerProgram, find_servers, prepare_servers

__all__ = ["ServerError", "ServerProgram", "find_refusal", "find_servers", "list_refused_kinds", "prepare_servers"]
