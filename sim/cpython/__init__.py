"""What the simulator knows about CPython's internals."""

from ..base.platform import require_platform

require_platform()
