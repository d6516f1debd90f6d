"""The real files and processes of one machine, over all its incarnations."""

import os
import time
from collections import deque
from collections.abc import Callable, Collection

from ..disk import DiskImage
from ..engines.driving import outside
from ..engines.process_hosts import Damage
from ..fs.entries import Tree
from ..threaded.context import as_real_thread
from .damage import damage_app, damage_server
from .folders import Snapshot, acquire_folder
from .host_tree import open_process_tree
from .ipc import Ipc
from .shadow import Shadow

__all__ = ["Instance"]

_LOG_LINES = 8


class Instance:
    """A folder, and the processes that run in it.  It is stored in `Machine.instance`.

    A killed host's processes stay parked until the next start or the end of the run.  Nothing can distinguish that from dead ones.

    Args:
        kind: The kind of host, such as `postgres`.  Its folders are reused.
        version: The server's name and version, such as `PostgreSQL 15.4`, or "" for an app.
        snapshot: The initial content of the working directory.
        visible: Real folders that the host's own temporary folders must not hide.

    Attributes:
        accounts_changed: Whether a client may have created or dropped a role or a database.
        known_accounts: The names that have been configured in the server, so that a login must not replace them.
        has_started: Whether a start has succeeded.
        is_used: Whether a client has connected.
        installed: The digests of the programs whose initial files the folder has received.
        prepared: The paths below its root that the `prepare` commands of those programs have supplied.
        shadow: The tie between an app's folder and its machine's disk.  A server has none.
        ipc: The System V semaphores and message queues, which last until a power loss.
        unmodelled_sync: The way of syncing that a server has used and that `durability.py` does not know, or "".
        stale_files: The files of the working directory that a power loss removes.
        notes: If it is not None, the notes that a run has no use for, as pairs of kind and text.
        real_start: The real Unix time before which no file of the host was changed.
        last_lines: The end of a server's output.
        role: The role that a replicated server has last reported, and the number of promotions before its own.
        stop: Ends the current processes.
    """

    def __init__(self, kind: str, version: str, snapshot: Snapshot, visible: Collection[str] = ()) -> None:
        self.version = version
        self.accounts_changed = snapshot.accounts_changed
        self.known_accounts: set[bytes] = set()
        self.has_started = self.is_used = False
        self.installed: set[str] = set()
        self.prepared: set[str] = set()
        self.shadow: Shadow | None = None
        self.ipc = Ipc()
        self.unmodelled_sync = ""
        self.stale_files: Collection[str] = ()
        self.notes: dict[tuple[str, str], None] | None = None
        self.real_start = int(time.time()) - 1  # the file system's clock is coarse
        self.last_lines: deque[str] = deque(maxlen=_LOG_LINES)
        self.role = "", 0
        self.stop: Callable[[], None] = lambda: None
        self.folder = acquire_folder(kind, for_server=bool(version))
        self.folder.reset_root(visible)
        self.folder.restore(snapshot)
        self._owner: int | None = os.getpid()

    def take_snapshot(self) -> Snapshot:
        """Return the files of the server, which has ended."""
        return self.folder.take_snapshot()._replace(accounts_changed=self.accounts_changed)

    def has_stores(self) -> bool:
        """Return True if an app has changed a mapped file, and its machine's disk does not have the change yet."""
        with outside(), as_real_thread():
            return self.shadow is not None and self.shadow.has_stores()

    def open_tree(self) -> Tree | None:
        """Return the host's files, or None while an in-process version of the app uses the machine's disk."""
        if self.shadow is not None and not self.shadow.is_current:
            return None
        return open_process_tree(self.folder.root, self.shadow)

    def damage(self, disk: DiskImage, damage: Damage) -> str | None:
        """Apply `damage` to the real files, or to the machine's `disk` while an in-process version of the app uses that."""
        with outside(), as_real_thread():
            if self.shadow is None:
                return damage_server(self.folder, damage)
            if self.shadow.is_current:
                return damage_app(self.shadow, damage)
        return damage(disk, ())

    def lose_power(self, keep: str) -> tuple[int, int] | None:
        """Kill the processes.  For a server, see `DurableFiles.lose_power`.  For an app, update the machine's disk and return None."""
        with outside(), as_real_thread():
            self.stop()
            self.ipc = Ipc()
            if self.shadow is not None:
                self.shadow.prepare_power_loss()
                return None
            for name in self.stale_files:
                (self.folder.path / name).unlink(missing_ok=True)
            return self.folder.durable.lose_power(self.folder.list_changed(), keep)

    def close(self) -> None:
        """Kill the processes and give up the folder."""
        with outside(), as_real_thread():
            if os.getpid() != self._owner:
                return  # it is closed, or belongs to the parent of a forked process
            self._owner = None
            self.stop()
            self.stop = lambda: None
            self.folder.release()
