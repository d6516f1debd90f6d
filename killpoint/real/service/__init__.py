"""Run a scenario's program as a long-lived, unsupervised service.

The rest of `real` runs programs under a test supervisor.  Here the same program runs in production: its peers are on other machines, its
clients are untrusted, and an operator starts and stops it.

Suggested reading order:

- `wire.py`: frames and values.
- `protocol.py`: the messages of a connection.
- `auth.py`: authentication of members and operators.
- `peers.py`: outgoing connections to other members.
- `listener.py`: incoming connections and permissions.
- `disk.py`: storage.
- `host.py`: the `Host` protocol on top of these.
- `lifecycle.py`: startup and shutdown.
- `background.py`: daemon processes.
- `client.py`: the client side.
"""
