"""The base class of host programs that run a real server."""

import hashlib
from abc import abstractmethod
from collections.abc import Collection, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar

from ..processes import ProcessProgram, find_process_hosts
from ..processes.engine import LockstepEngine
from ..processes.errors import ServerError
from ..processes.folders import Snapshot
from ..processes.fork_server import ForkServer, find_fork_server
from ..processes.instance import Instance
from ..processes.links import Handshake
from ..processes.lockstep import Lockstep
from ..processes.program import describe_status
from ..processes.protocol import Flag
from ..processes.relay import SocketOptions
from .roles import list_replicas, report_role

if TYPE_CHECKING:
    from ..machine import Machine
    from ..scenario import Scenario

__all__ = ["ServerProgram", "Setting", "find_address", "find_servers", "format_setting"]

Setting = str | int | float | bool
"""The value of a server's setting."""


def format_setting(name: str, value: object, words: tuple[str, str]) -> str:
    """Return a setting's value as text.  `words` are the server's words for false and true.

    Raises:
        TypeError: The value has another type than `Setting`.
    """
    if isinstance(value, bool):
        return words[value]
    if not isinstance(value, str | int | float):
        raise TypeError(f"the setting {name} is a string, a number, True or False, and not {value!r}")
    if any(end in str(value) for end in "\r\n\0"):
        raise ValueError(f"the setting {name} must be one line, and not {value!r}")
    return str(value)


class ServerProgram(ProcessProgram):
    """A host program that runs a real server.  It holds no state of a run, so any number of hosts and runs can share it.

    Attributes:
        wire_protocol: `postgres` or `redis`.
        port: The simulated TCP port.
        settings: The server's settings that the user has chosen.
        replica_of: The host that it replicates at the start, or None.
    """

    wire_protocol: ClassVar[str]
    socket_name: ClassVar[str] = ""
    """For a server that does not listen on TCP, the name of its Unix socket in the working directory."""
    reserved: ClassVar[Collection[str]]
    """The settings that would take the server out of the simulation."""
    replica_of: str | None = None

    def __init__(self, port: int, settings: Mapping[str, str]) -> None:
        if type(port) is not int or not 0 < port < 2**16:
            raise ValueError(f"port is a number from 1 to 65535, and not {port!r}")
        for name in settings:
            if name in self.reserved:
                why = "Killpoint sets the addresses, the files and the source of replication"
                raise ValueError(f"{self} cannot set {name}, because {why}: leave it out")
        self.port = port
        self.settings = settings
        self._prepared: dict[str, tuple[Path, str, Snapshot]] = {}
        self._notes: dict[tuple[str, str], None] | None = None
        """In a setup world, this gets each path that the server uses."""

    def __repr__(self) -> str:
        return f"servers.{self.wire_protocol}()"

    @property
    def is_replicated(self) -> bool:
        """True if the declaration alone shows that the server takes part in replication."""
        return self.replica_of is not None

    # -- what each server defines -----------------------------------------------------------------

    @abstractmethod
    def find_executable(self) -> Path:
        """Return the server's executable, or raise `ServerError`."""

    @abstractmethod
    def describe_version(self, executable: Path) -> str:
        """Return the server's name and version."""

    @abstractmethod
    def build_template(self, executable: Path, name: str) -> Snapshot:
        """Return the files with which the host `name` starts each run.  The first call checks that the server follows the virtual clock."""

    @abstractmethod
    def build_command(self, executable: Path) -> list[str]:
        """Return the command that starts the server in its working directory."""

    def check_peers(self, name: str, programs: Mapping[str, object]) -> None:
        """Raise `ServerError` if the host `name` refers to a host that does not fit."""

    def adapt(self, machine: Machine, command: list[str], template: Snapshot) -> tuple[list[str], Snapshot]:  # noqa: ARG002
        """Return the command and the initial files for a machine, with what depends on the other hosts of its world."""
        return command, template

    def create_handshake(self, server: Lockstep, instance: Instance) -> Handshake:  # noqa: ARG002
        """Return the filter for a new connection to `port`."""
        return Handshake()

    def list_socket_options(self) -> SocketOptions:
        """Return options for accepted connections, besides those that the server sets."""
        return {}

    def find_role(self, line: str) -> str | None:  # noqa: ARG002
        """Return `primary` or `replica` if a line of the server's output shows its role."""
        return None

    # -- running ----------------------------------------------------------------------------------

    def prepare_among(self, name: str, programs: Mapping[str, object], loop: str) -> None:  # noqa: ARG002  # only apps have a loop
        """Check the references to other hosts, and call `prepare`."""
        self.check_peers(name, programs)
        self.prepare(name)

    def prepare(self, name: str) -> None:
        """Do all that the host `name` needs before a run.  Only the first call in a process is slow.

        Raises:
            AuthorError: The server or the compiler is missing, or the schema has an error.
        """
        executable = self.find_executable()
        self._prepared[name] = executable, self.describe_version(executable), self.build_template(executable, name)

    def describe_start(self, name: str) -> object:
        """Return the version, the options and a digest of the initial files."""
        _, version, template = self._prepared[name]
        digest = hashlib.sha256()
        for path, content in sorted(template.files.items()):
            if isinstance(content, bytes):  # the others come with the server
                digest.update(f"{path!a} {len(content)} ".encode() + content)
        return version, self.port, dict(self.settings), self.replica_of, digest.hexdigest()

    def start(self, machine: Machine, engine: LockstepEngine) -> None:  # noqa: ARG002  # `run` finds it
        """Call `run` with the results of `prepare`."""
        if machine.name not in self._prepared:
            raise ServerError(f"{machine.name} runs {self}, which is not in the scenario's `hosts`, `outsiders`, `spares` or `versions`")
        self.run(machine, *self._prepared[machine.name])

    def run(self, machine: Machine, executable: Path, version: str, template: Snapshot) -> None:
        """Start one incarnation on `machine`.  The first one starts from `template`."""
        engine = machine.processes
        assert isinstance(engine, LockstepEngine)
        command, template = self.adapt(machine, self.build_command(executable), template)
        try:
            if machine.instance is None:
                machine.instance = Instance(type(self).__name__, version, template)
            instance = machine.instance
            assert isinstance(instance, Instance)
            server = find_fork_server((*command, executable.stat().st_mtime_ns), partial(ForkServer, command, {}))
            if server.early_output is not None:
                raise ServerError(f"{version} could not be started for {machine.name}.  It printed:\n{server.early_output[-1000:]}")
            flags = Flag(0)
            if self._notes is not None:
                instance.notes = self._notes
                flags |= Flag.NOTES_READS
            engine.launch(server, instance, flags)
        except OSError as error:
            raise ServerError(f"{version} could not be started for {machine.name}: {error}") from error
        instance.last_lines.clear()
        instance.is_used |= self.is_replicated  # a replica serves its purpose without a client
        relay, lockstep = engine.relay, engine.lockstep
        relay.options = self.list_socket_options()
        relay.create_handshake = lambda port: self.create_handshake(lockstep, instance) if port == self.port else Handshake()
        if self.socket_name:
            relay.forward(self.port, instance.folder.path, self.socket_name)

    def read_line(self, machine: Machine, level: str, line: str) -> None:  # noqa: ARG002
        """Keep the last lines of the output, and report the server's role if it is replicated."""
        instance = machine.instance
        assert isinstance(instance, Instance)
        instance.last_lines.append(line)
        role = self.find_role(line)
        if role is not None and machine.observed.get("role") != role and (self.is_replicated or list_replicas(machine)):
            report_role(machine, instance, role)

    def report_exit(self, machine: Machine, status: int) -> None:
        """Record the crash of the server.

        Raises:
            ServerError: It has never started.
        """
        instance = machine.instance
        assert isinstance(instance, Instance)
        lines = list(instance.last_lines)
        if not instance.has_started and not machine.lost_durable_data:
            raise ServerError("\n".join([f"{instance.version} did not start for {machine.name}; check its settings.  It printed:", *lines]))
        for line in lines:
            machine.world.event_log.log("stderr", line)
        machine.world.crash_now(machine, "Exit", f"{instance.version} {describe_status(status)}", "", lines)


def find_address(machine: Machine, name: str) -> tuple[str, int]:
    """Return the IPv4 address and the port of the server `name` in a machine's world."""
    other = machine.world.machines[name]
    assert isinstance(other.program, ServerProgram)
    return machine.world.resolver.resolve(machine, name)[0], other.program.port


def find_servers(scenario: Scenario | type[Scenario]) -> list[tuple[str, ServerProgram]]:
    """Return the name and the program of each host that runs a real server, in any version of the scenario."""
    return [(name, program) for name, program in find_process_hosts(scenario) if isinstance(program, ServerProgram)]
