"""A host's file system: inodes, directories, open files, and what of them survives a power loss.

The modules up to `filesystem` hold the state of a disk, which outlives processes.  `process`, `open_file` and `locks` hold the state of one
process.  `sim/disk/__init__.py` adds the path-based interface of `host.disk`, and `sim/interpose/` the functions of the standard library.
docs/reference/file-system.md states the rules and their sources.
"""
