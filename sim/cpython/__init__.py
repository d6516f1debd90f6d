"""CPython's internals: the layout of its objects, frames and thread states, its bytecode, and where the GIL can switch threads.

Each new version of Python can change them.  CONTRIBUTING.md lists what to check.
"""

from ..base.platform import require_platform

require_platform()
