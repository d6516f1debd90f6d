"""The empty database cluster that `initdb` creates.  It takes seconds, so it is kept in the user's cache."""

from __future__ import annotations

import hashlib
import shutil
import tempfile
from functools import cache
from pathlib import Path

from ..base.c_library import find_cache_folder
from .errors import ServerError
from .executables import ProcessGroup, build_preload, read_version
from .folders import Snapshot, acquire_folder, find_server_user, index_folder
from .templates import BUILD_TIME

__all__ = ["find_empty_cluster"]

_OPTIONS = ("--username=postgres", "--auth=trust", "--no-sync", "--wal-segsize=1", "--no-locale", "--encoding=UTF8")


@cache
def find_empty_cluster(executable: Path) -> Snapshot:
    """Return the files of an empty cluster for this build of PostgreSQL.

    Raises:
        ServerError: `initdb` is missing or fails.
    """
    status = executable.stat()
    identity = str(executable), status.st_size, status.st_mtime_ns, build_preload().name, _OPTIONS
    key = hashlib.sha256(repr(identity).encode()).hexdigest()[:16]
    cluster = find_cache_folder("postgres") / f"{read_version(executable)}-{key}"
    if not cluster.exists():
        _run_initdb(executable.with_name("initdb"), cluster)
    return index_folder(cluster)


def _run_initdb(initdb: Path, cluster: Path) -> None:
    if not initdb.exists():
        raise ServerError(f"{initdb} is missing: install the whole server, as with `apt install postgresql`")
    folder = acquire_folder("postgres")
    try:
        folder.restore(Snapshot())
        variables = {"LOCKSTEP_SEED": 0, "LOCKSTEP_WALL": int(BUILD_TIME) * 10**9}
        if ProcessGroup([str(initdb), "--pgdata", str(folder.path), *_OPTIONS], folder.path, folder.log, variables, {}).wait():
            user = " as the user nobody, who must be able to read the installation" if find_server_user() else ""
            raise ServerError(f"{initdb} failed{user}:\n{folder.log.read_text(encoding='utf-8', errors='replace')[-1000:]}")
        (folder.path / "postgresql.conf").write_bytes(b"")  # initdb has chosen values that depend on the machine
        _publish(folder.path, cluster)
    finally:
        folder.release()


def _publish(source: Path, cluster: Path) -> None:
    """Copy a folder into the cache, where it appears atomically."""
    with tempfile.TemporaryDirectory(dir=cluster.parent) as staging:
        copy = Path(staging, "data")
        shutil.copytree(source, copy)
        try:
            copy.rename(cluster)
        except OSError:
            if not cluster.exists():  # otherwise another process was faster
                raise
