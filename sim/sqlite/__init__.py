"""SQLite on a host's simulated disk: an apsw VFS, and shared memory for the write-ahead log.

SQLite itself is unmodified, so a service that stores its state in SQLite is tested as it is.  SQLite's well-tested crash safety also serves
as a check of the disk model.  This package needs the `sqlite` extra.
"""
