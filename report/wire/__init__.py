"""Decode a trace's traffic with PostgreSQL and Redis hosts, for display only.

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
| `relevance.py`, `excerpt.py` | rate the rows for the violation, and choose those to show |
"""

from .labels import label_server_traffic
from .table import build_statement_report

__all__ = ["build_statement_report", "label_server_traffic"]
