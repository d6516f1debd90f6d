"""What the operating system of a simulated host does for its programs: sockets, and their TCP and UDP.

A kernel outlives its process and not its power.  When a process is killed its kernel closes the connections as the process would have;
when power is lost nobody says anything any more, and peers find out by their time-outs, or when the machine calls them again.  Nothing of
this exists until a program opens a socket.
"""

from ..platform import require_posix

require_posix()
