"""Run a `killpoint.app` in a host process, with the host's folder as its root directory.

`chroot` and mount namespaces need privileges, so paths are translated in Python.  `start.py` prepares the process.  `paths.py` translates a
path, `redirect.py` and `sqlite.py` apply the translation, and `guard.py` refuses the writes that they miss.
"""
