"""The empty database cluster that `initdb` creates.  It takes seconds, so it is kept in the user's cache."""

import hashlib
import shutil
import tempfile
from functools import cache
from pathlib import Path

from ..base.c_library import find_cache_folder
from ..processes.errors import ServerError
from ..processes.file_states import read_state
from ..processes.folders import Snapshot, acquire_folder, find_server_user, index_folder
from ..processes.fork_server import build_preload, run_tool
from ..processes.setup import BUILD_TIME
from .executables import read_version

__all__ = ["find_empty_cluster"]

_OPTIONS = ("--username=postgres", "--auth=trust", "--no-sync", "--wal-segsize=1", "--locale=C.UTF-8", "--encoding=UTF8")
_TRUST = b"local all all trust\nhost all all all trust\nhost replication all all trust\n"


@cache
def find_empty_cluster(executable: Path) -> Snapshot:
    """Return the files of an empty cluster for this build of PostgreSQL.

    Raises:
        ServerError: `initdb` is missing or fails.
    """
    identity = str(executable), read_state(str(executable)), build_preload().name, _OPTIONS
    key = hashlib.sha256(repr(identity).encode()).hexdigest()[:16]
    cluster = find_cache_folder("postgres") / f"{read_version(executable)}-{key}"
    if not cluster.exists():
        _run_initdb(executable.with_name("initdb"), cluster)
    return index_folder(cluster)


def _run_initdb(initdb: Path, cluster: Path) -> None:
    if not initdb.exists():
        raise ServerError(f"{initdb} is missing: install the whole server, as with `apt install postgresql`")
    folder = acquire_folder("Postgres")
    try:
        folder.restore(Snapshot())
        status, output = run_tool([str(initdb), "--pgdata", str(folder.path), *_OPTIONS], folder.path, BUILD_TIME)
        if status:
            user = " as the user nobody, who must be able to read the installation" if find_server_user() else ""
            raise ServerError(f"{initdb} failed{user}:\n{output[-1000:]}")
        (folder.path / "postgresql.conf").write_bytes(b"")  # initdb has chosen values that depend on the machine
        (folder.path / "pg_hba.conf").write_bytes(_TRUST)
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
