"""`killpoint.sqlite.connect(path)` opens a SQLite database, both in simulated and in real runs.  It needs the `sqlite` extra."""

try:
    from .sim.sqlite.connecting import connect
except ImportError as error:
    raise ImportError("killpoint.sqlite needs apsw: pip install apsw") from error

__all__ = ["connect"]
