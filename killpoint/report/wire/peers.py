"""Separate the routine traffic between servers from the few commands that change a role."""

import re
from collections.abc import Mapping, Sequence

from ...sim.recording.trace import ServerSegment
from .exchanges import Exchange

__all__ = ["changes_role", "classify_peer_traffic"]

_CHANGES_ROLE = re.compile(
    r"(?:REPLICAOF|SLAVEOF|(?:CLUSTER |SENTINEL )?FAILOVER|CLUSTER REPLICATE)\b|SELECT\b.*\bpg_promote\(", re.IGNORECASE
)
_NOTABLE = re.compile(r"P?SYNC\b|RESTORE|SENTINEL is-master-down-by-addr .* \w+$", re.IGNORECASE)
"""A resynchronisation, a key that moves, and a request for a vote.  A Sentinel that only asks for an opinion ends with `*`."""
_POOL_LOGIN = re.compile(r"SELECT (?:\$1|'(?:[^']|'')*')::text, 'any'")
"""The `auth_query` in `sim/servers/pgbouncer.py`."""


def changes_role(exchange: Exchange) -> bool:
    """Return True for a statement that promotes or demotes a server."""
    return _CHANGES_ROLE.match(exchange.text) is not None


def classify_peer_traffic(exchanges: Sequence[Exchange], first: ServerSegment, hosts: Mapping[str, str], *, is_between_peers: bool) -> None:
    """Set `setup` and `internal` for the exchanges of one connection.  `hosts` has the name of each IP address."""
    for exchange in exchanges:
        if first.client_kind == "pgbouncer" and not exchange.error and _POOL_LOGIN.fullmatch(exchange.text):
            exchange.setup = True
        if not is_between_peers or exchange.internal:
            continue
        if changes_role(exchange):
            # Sentinel sends it in a transaction, whose other commands are left out.
            exchange.result = exchange.outcome or exchange.result
            exchange.text = exchange.brief = exchange.text + "".join(f" ({hosts[word]})" for word in exchange.text.split() if word in hosts)
        else:
            exchange.internal = True
            exchange.setup = _NOTABLE.match(exchange.text) is None
