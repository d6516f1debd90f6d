"""A program as a long-lived process that nobody supervises: what a scenario's node is when it is in service.

The other modules of `real` run programs for a test, under a supervisor that kills them and writes down what they do.  Here the same
program runs for months: its peers are processes on other machines, its clients are strangers, and it is stopped and started by whoever
operates it.

Reading order: `wire.py` (frames and values), `protocol.py` (what is sent), `auth.py` (who may talk), `peers.py` (messages to other
members), `listener.py` (who connects, and what they may ask), `disk.py`, `host.py` (the Host protocol over all of these), `lifecycle.py` (a
process
from start to end), `background.py` (processes that outlive the command that started them), `client.py` (the other side).
"""
