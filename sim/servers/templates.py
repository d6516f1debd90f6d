"""Prepare a server's files in a setup world, which has the server and one client."""

from collections.abc import Callable
from copy import copy
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..apps.probe import Probe, probing
from ..processes.folders import Snapshot
from ..processes.instance import Instance
from ..processes.protocol import HOME
from ..processes.setup import open_setup_world

if TYPE_CHECKING:
    from .program import ServerProgram

__all__ = ["UsedPaths", "run_setup"]

UsedPaths = dict[tuple[str, bool], None]
"""Real paths, each with whether it was listed."""

_CLIENT = "killpoint-setup"
_PATIENCE = 100.0
"""A statement of a schema may take long."""


def run_setup(
    program: ServerProgram,
    executable: Path,
    name: str,
    files: Snapshot,
    client: Callable[[Any], object],
    purpose: str,
    used: UsedPaths | None = None,
) -> Snapshot:
    """Start a server on `files`, run a client, shut the server down, and return its files.

    Args:
        program: The server's program.
        executable: The server's executable.
        name: The server's host name.
        files: The initial content of the data folder.
        client: A host program.
        purpose: The subject of error messages.
        used: Gets the real paths that the server reads, as for `COPY FROM` or an extension.

    Raises:
        ServerError: The client or the server failed, or did not end.
    """
    bound = copy(program)
    bound.patience = _PATIENCE
    bound._prepared = {name: (executable, program.describe_version(executable), files)}
    notes: dict[tuple[str, str], None] = {}
    bound._notes = notes
    # Under a probe an app gets its own copy of every package, so that the shared ones stay as they were.
    # A migration has the settings of its app, which may name the database as localhost.
    with probing(Probe(frozenset())), open_setup_world({name: bound, _CLIENT: client}, shared_localhost=True) as setup:
        world, server = setup.world, setup.world.machines[name]
        setup.await_end(world.machines[_CLIENT], purpose)
        with world.drive:
            world.terminate(server)
        setup.await_end(server, f"the shutdown after {purpose}")
        assert isinstance(server.instance, Instance)
        if used is not None:
            used.update({(path, kind == "list"): None for kind, path in notes if kind in ("path", "list") and _is_real(path)})
        return server.instance.take_snapshot()


def _is_real(path: str) -> bool:
    return not f"{path}/".startswith((f"{HOME}/", "/proc/", "/dev/", "/sys/"))
