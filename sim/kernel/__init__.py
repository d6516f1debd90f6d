"""The network stack of a simulated host: sockets, TCP and UDP.

The kernel survives a kill, and closes the dead process's connections.  After a power loss it sends nothing.  Peers notice only through a
timeout, or when the rebooted machine resets the connection.  A host's stack is created when its program first opens a socket.
"""

from ..base.platform import require_platform

require_platform()
