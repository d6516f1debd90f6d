"""Decode a trace's traffic with PostgreSQL and Redis hosts, for display only.

| module | job |
| --- | --- |
| `exchanges.py` | the model of a request with its reply, and the base class of the decoders |
| `text.py` | shorten text, and hide passwords |
| `postgres.py`, `postgres_values.py`, `sql.py` | decode PostgreSQL's protocol and values, and format SQL |
| `redis.py`, `resp.py` | decode Redis commands and replies |
| `connections.py` | reassemble the TCP streams, and find when each request and reply was sent and delivered |
| `waits.py` | infer lock waits from those times |
| `labels.py` | label the segments of a trace |
| `table.py`, `relevance.py`, `excerpt.py` | build the table of statements, rate them for the violation, and choose the rows to show |
"""

from .labels import label_server_traffic
from .table import build_statement_report

__all__ = ["build_statement_report", "label_server_traffic"]
