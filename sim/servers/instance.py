"""The real server of one machine, over all its incarnations."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import TYPE_CHECKING

from ..noise import keyed_integer
from ..recording.digest import Tag
from .folders import Snapshot, acquire_folder
from .lockstep import Lockstep, outside_host

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Instance", "set_clocks"]

_LOG_LINES = 8


class Instance:
    """A data folder, and the server that runs in it.  It is stored in `Machine.server`.

    A killed host's server stays parked until the next start or the end of the run.  Nothing can distinguish that from a dead server.

    Attributes:
        version: The server's name and version, such as `PostgreSQL 15.4`.
        accounts_changed: Whether a client may have created or dropped a role or a database.
        has_started: Whether a start has succeeded.
        is_used: Whether a client has sent a request.
    """

    def __init__(self, kind: str, version: str, snapshot: Snapshot) -> None:
        self.version = version
        self.accounts_changed = snapshot.accounts_changed
        self.has_started = False
        self.is_used = False
        self.folder = acquire_folder(kind)
        self.folder.restore(snapshot)
        self._server: Lockstep | None = None
        self._owner: int | None = os.getpid()

    def start(self, machine: Machine, command: Sequence[str], socket_name: str) -> Lockstep:
        """Kill the previous server, start another on the same files, and run it until it waits."""
        if self._server is not None:
            self._server.kill()
        seed = keyed_integer(machine.world.seed, "server", machine.name, machine.incarnation)
        server = self._server = Lockstep(command, self.folder, socket_name, seed)
        set_clocks(server, machine)
        server.settle()
        server.choose_order = lambda count: _choose_order(machine, count)
        return server

    def take_snapshot(self) -> Snapshot:
        """Return the files of the server, which has ended."""
        return self.folder.take_snapshot()._replace(accounts_changed=self.accounts_changed)

    def read_log(self) -> str:
        """Return the last lines of the server's output."""
        return "\n".join(self.folder.log.read_text(encoding="utf-8", errors="replace").splitlines()[-_LOG_LINES:])

    def close(self) -> None:
        """Kill the server and give up the folder."""
        with outside_host():
            if os.getpid() != self._owner:
                return  # it is closed, or belongs to the parent of a forked process
            self._owner = None
            if self._server is not None:
                self._server.kill()
                self._server = None
            self.folder.release()


def set_clocks(server: Lockstep, machine: Machine) -> None:
    """Give the server the time of its machine, in whole microseconds."""
    server.set_time(round(machine.clock.wall() * 1e6) * 1000, round(machine.clock.monotonic() * 1e6) * 1000)


def _choose_order(machine: Machine, count: int) -> Sequence[int] | None:
    """Let noise order the runnable processes, as it orders the tasks of other hosts."""
    machine.batches += 1
    order = machine.world.noise.tasks(machine.name, machine.incarnation, machine.batches, count)
    machine.world.event_log.note((Tag.TASK_ORDER, machine.index, count, order))
    return order
