"""Decode a trace's traffic with PostgreSQL, Redis and HTTP servers, for display only.

| module | job |
| --- | --- |
| `exchanges.py` | the model of a request with its reply, and the base class of the decoders |
| `text.py` | shorten text, and hide passwords |
| `postgres.py`, `postgres_values.py`, `sql.py` | decode PostgreSQL's protocol and values, and format SQL |
| `redis.py`, `resp.py` | decode Redis commands and replies |
| `redis_peers.py`, `peers.py` | decode Redis's replication and cluster bus, and find the routine traffic between servers |
| `connections.py` | reassemble the TCP streams, and find when each request and reply was sent and delivered |
| `waits.py`, `suspensions.py` | infer lock waits from those times, and find the statements that overlapped |
| `labels.py` | label the segments of a trace |
| `table.py`, `incidents.py` | build the table of statements, faults and changes of role |
| `routine.py`, `following.py` | find idle polls, and the statements that carry a value |
| `locks.py` | find the locks that are never released |
| `redis_keys.py` | find the keys of a Redis command |
| `excerpt.py` | reduce a long table to the rows of the story |
| `http.py` | pair HTTP requests with their responses |
"""

from .labels import label_server_traffic
lazy from .excerpt import Entry
lazy from .following import follow_value
lazy from .http import HttpRequest, read_http_requests
lazy from .locks import LOCK_NAME, HeldLock, find_held_locks
lazy from .routine import mark_routine
lazy from .table import build_statement_report, list_entries
lazy from .text import decode_base64_json

__all__ = [
    "LOCK_NAME",
    "Entry",
    "HeldLock",
    "HttpRequest",
    "build_statement_report",
    "decode_base64_json",
    "find_held_locks",
    "follow_value",
    "label_server_traffic",
    "list_entries",
    "mark_routine",
    "read_http_requests",
]
