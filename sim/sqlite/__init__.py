"""SQLite on a host's simulated disk: a VFS for the standard `sqlite3`, and another for apsw.

SQLite itself is unmodified, so a service that stores its state in SQLite is tested as it is.  SQLite's well-tested crash safety also serves
as a check of the disk model.

- `files.py` and `shared_memory.py` serve both.
- For `sqlite3`, `interception.py` redirects `connect` to `connections.py`.  `native_vfs.py` is its VFS, and `library.py` finds the C API.
- For apsw, `connecting.py` opens a connection on `vfs.py`.  Only these two need the `sqlite` extra.
"""

from ..base.platform import require_platform

require_platform()
