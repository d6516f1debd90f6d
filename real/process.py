"""The entry point of a host process, which runs one incarnation of one program.

The supervisor runs `python -m killpoint.real.process UP ORDERS`.  The arguments are two inherited socket descriptors, one for reports and
one for commands.  The process ends when its program ends, when it is killed, or when the supervisor exits.
"""

from __future__ import annotations

import ctypes
import os
import signal
import socket
import sys

import trio

from ..explore.catalog import find_scenario
from ..sim.host import Program
from .clock import WallClock
from .control_channel import ProcessChannel, crash_detail, make_host_event
from .control_messages import ArmedPoints, Conditions, Cuts, ExternalMessage, Go, Setup
from .host import RealHost, RealHostConfig
from .sockets import install
from .wire import PickleFrameDecoder, receive

_PR_SET_PDEATHSIG = 1


def main(up: int, orders: int) -> None:
    """Receive the setup message, load the program and run it."""
    _die_with_the_supervisor()
    line = ProcessChannel(socket.socket(fileno=up))
    source = socket.socket(fileno=orders)
    try:
        setup = receive(source)
    except EOFError:
        return
    assert isinstance(setup, Setup)
    scenario = find_scenario(setup.scenario).mutant(setup.mutant)()
    programs = {**scenario.hosts, **scenario.spares, **scenario.outsiders, **scenario.versions.get(setup.version, {})}
    os.chdir(setup.identity.root)  # match a simulated host's working directory
    trio.run(_run_program, setup.identity, programs[setup.identity.name], line, source)


def _die_with_the_supervisor() -> None:
    """Ask Linux to kill this process when the supervisor exits.  A paused process could not notice that itself."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


async def _run_program(identity: RealHostConfig, program: Program, line: ProcessChannel, source: socket.socket) -> None:
    go = trio.Event()
    host = RealHost(identity, line)
    async with trio.open_nursery() as nursery:
        await nursery.start(host.transport.run)
        nursery.start_soon(_handle_commands, trio.socket.from_stdlib_socket(source), host, line, go)
        install(identity.name, identity.addresses, identity.ports, host.transport.gate)
        line.tell(make_host_event("ready", {}))
        await go.wait()
        try:
            await program(host)
        except trio.Cancelled:
            raise  # one of the runtime's own tasks failed
        except BaseException as error:  # noqa: BLE001  # any error in the program is a crash
            line.tell(make_host_event("crash", crash_detail(error)))
            os._exit(1)
        line.tell(make_host_event("exit", {}))
        os._exit(0)


async def _handle_commands(source: trio.socket.SocketType, host: RealHost, line: ProcessChannel, go: trio.Event) -> None:
    frames, clock = PickleFrameDecoder(), WallClock()
    while data := await source.recv(65536):
        for order in frames.feed(data):
            match order:
                case Go():
                    go.set()
                case Cuts(links):
                    host.transport.gate.set(links)
                case ArmedPoints(boundaries):
                    line.armed = boundaries
                case Conditions(memory_limit, clock_offset):
                    host.memory_limit = memory_limit
                    clock.set(clock_offset)
                case ExternalMessage(body):
                    host.tell(body)
    os._exit(1)  # the supervisor has exited


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
