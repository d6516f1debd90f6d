"""Real PostgreSQL, PgBouncer and Redis servers as hosts, in virtual time.

A server is the unmodified executable, and a special case of a process host (see `processes/`).  Each run starts from a snapshot
of its files, which `templates.py` builds.  `schemas.py` and the modules named after a server have all that is specific to one.
"""

from ..processes.errors import ServerError
from .program import ServerProgram, Setting, find_servers
from .roles import FAILOVER

__all__ = ["FAILOVER", "ServerError", "ServerProgram", "Setting", "find_servers"]
