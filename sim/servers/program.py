"""The base class of host programs that run a real server."""

from __future__ import annotations

import select
import signal
from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar

from ...properties.verdict import Status, Verdict
from ..base.user_errors import AuthorError
from ..machine import SimHost
from ..runtime.watchdog import NeverYieldsError
from .errors import ServerError, ServerStuckError
from .folders import Snapshot
from .instance import Instance
from .lockstep import Lockstep, outside_host
from .relay import Handshake, Relay, SocketOptions

if TYPE_CHECKING:
    from ..machine import Machine
    from ..scenario import Scenario

__all__ = ["ServerProgram", "Setting", "find_servers", "format_setting", "prepare_servers"]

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
    return str(value)


class ServerProgram(ABC):
    """A host program that runs a real server.  It holds no state of a run, so any number of hosts and runs can share it.

    Attributes:
        wire_protocol: `postgres` or `redis`.
        port: The simulated TCP port.
        settings: The server's settings that the user has chosen.
    """

    wire_protocol: ClassVar[str]
    socket_name: ClassVar[str]
    stop_signal: ClassVar[int] = signal.SIGTERM
    reserved: ClassVar[Collection[str]]
    """The settings that would take the server out of the simulation."""

    def __init__(self, port: int, settings: Mapping[str, str]) -> None:
        if type(port) is not int or not 0 < port < 2**16:
            raise ValueError(f"port is a number from 1 to 65535, and not {port!r}")
        for name in settings:
            if name in self.reserved:
                why = "a simulated server runs alone, on a private socket and in a private folder"
                raise ValueError(f"servers.{self.wire_protocol}() cannot set {name}, because {why}: leave it out")
        self.port = port
        self.settings = settings
        self._prepared: dict[str, tuple[Path, str, Snapshot]] = {}

    def __repr__(self) -> str:
        return f"servers.{self.wire_protocol}()"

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

    @abstractmethod
    def create_handshake(self, server: Lockstep, instance: Instance) -> Handshake:
        """Return the filter for a new connection."""

    @abstractmethod
    def list_socket_options(self) -> SocketOptions:
        """Return the options that the server would set on a TCP connection."""

    def prepare(self, name: str) -> None:
        """Do all that the host `name` needs before a run.  Only the first call in a process is slow.

        Raises:
            AuthorError: The server or the compiler is missing, or the schema has an error.
        """
        executable = self.find_executable()
        self._prepared[name] = executable, self.describe_version(executable), self.build_template(executable, name)

    def __call__(self, host: object) -> None:
        """Run the server until it ends."""
        if not isinstance(host, SimHost):
            raise ServerError(f"{self} runs only in the simulator, and not on real processes")
        machine = host._machine
        if machine.program is not self or machine.name not in self._prepared:
            advice = "put it directly into the scenario's `hosts` or `outsiders`"
            machine.world.drive.abort(ServerError(f"the program of {machine.name} calls {self}, which cannot be wrapped: {advice}"))
            return
        self.run(machine, *self._prepared[machine.name])

    def run(self, machine: Machine, executable: Path, version: str, template: Snapshot) -> None:
        """Run one incarnation on `machine`.  The first one starts from `template`."""
        try:
            self._serve(machine, executable, version, template)
        except AuthorError as error:
            machine.world.drive.abort(error)
        except ServerStuckError as error:
            _give_up(machine, version, str(error))
        except NeverYieldsError:
            if not machine.alive:
                raise
            _give_up(machine, version, "it was still computing when the watchdog's time was over")

    def _serve(self, machine: Machine, executable: Path, version: str, template: Snapshot) -> None:
        with outside_host():
            try:
                if machine.server is None:
                    machine.server = Instance(self.wire_protocol, version, template)
                instance = machine.server
                assert isinstance(instance, Instance)
                server = instance.start(machine, self.build_command(executable), self.socket_name)
            except OSError as error:
                raise ServerError(f"{version} could not be started for {machine.name}: {error}") from error
            if server.status is not None and not instance.has_started:
                raise ServerError(f"{version} did not start for {machine.name}; check its settings.  It printed:\n{instance.read_log()}")
        instance.has_started = True
        relay = Relay(machine, server, lambda: self.create_handshake(server, instance), self.list_socket_options(), self.stop_signal)
        relay.serve(self.port)
        if server.status:
            with outside_host():
                lines = instance.read_log().splitlines()
            for line in lines:
                machine.world.event_log.log("stderr", line)
            machine.world.crash_now(machine, "Exit", f"{version} ended with the status {server.status}", "", lines)


def _give_up(machine: Machine, version: str, activity: str) -> None:
    """Stop the run with an `unknown` verdict.  Never return."""
    advice = "time stands still while a statement or script runs, so it must not wait for the clock; KILLPOINT_WATCHDOG sets the limit"
    reason = f"{version} on {machine.name} did not yield: {activity}; {advice}"
    machine.world.event_log.give_up(Verdict("ServerYields", Status.UNKNOWN, reason))
    select.poll().poll()


def prepare_servers(scenario: Scenario | type[Scenario]) -> None:
    """Prepare the real servers of a scenario, if it has any.  See `ServerProgram.prepare`."""
    for name, program in find_servers(scenario):
        program.prepare(name)


def find_servers(scenario: Scenario | type[Scenario]) -> list[tuple[str, ServerProgram]]:
    """Return the name and the program of each host that runs a real server, in any version of the scenario."""
    groups = (scenario.hosts, scenario.outsiders, scenario.spares, *scenario.versions.values())
    return [(name, program) for group in groups for name, program in group.items() if isinstance(program, ServerProgram)]
