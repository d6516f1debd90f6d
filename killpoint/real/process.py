"""The entry point of a host process, which runs one incarnation of one program.

The supervisor runs `python -m killpoint.real.process UP ORDERS`.  The arguments are two inherited socket descriptors, one for reports and
one for commands.  The process ends when its program ends, when it is killed, or when the supervisor exits.
"""

import asyncio
import ctypes
import inspect
import os
import signal
import socket
import sys
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any, NoReturn

import msgspec
import trio

from ..explore.catalog import find_scenario
from ..sim.base.exit_status import is_clean_exit
from ..sim.engines import is_among
from ..sim.scenario import Scenario
from ..sim.threaded.wrappers import advise_async_def
from .apps.start import AppStarter
from .blocking_sockets import gate_sockets
from .bridge import ThreadedHost, TrioBridge, in_trio
from .clock import WallClock
from .control_channel import ProcessChannel, crash_detail, make_host_event
from .control_messages import ArmedPoints, Conditions, Cuts, ExternalMessage, Go, Setup
from .host import RealHost, RealHostConfig
from .sockets import gate_trio_sockets, install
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
    program = programs[setup.identity.name]
    if scenario.loop == "trio" and any(map(inspect.iscoroutinefunction, (program, type(program).__call__))):
        trio.run(_run_program, setup.identity, program, line, source)
    else:
        _run_threaded_program(setup, program, scenario, line, source)


def _die_with_the_supervisor() -> None:
    """Ask Linux to kill this process when the supervisor exits.  A paused process could not notice that itself."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


async def _start_host(host: RealHost, identity: RealHostConfig, line: ProcessChannel, source: socket.socket, nursery: trio.Nursery) -> None:
    """Start the transport, report that the host is ready, and wait for the command to go."""
    go = trio.Event()
    await nursery.start(host.transport.run)
    nursery.start_soon(_handle_commands, trio.socket.from_stdlib_socket(source), host, line, go)
    install(identity.name, identity.addresses, identity.ports, host.transport.gate)
    line.report_event(make_host_event("ready", {}))
    await go.wait()


def _end_process(line: ProcessChannel, error: BaseException | None) -> NoReturn:
    if error is None:
        line.report_event(make_host_event("exit", {}))
        os._exit(0)
    line.report_event(msgspec.structs.replace(make_host_event("crash", crash_detail(error)), clean_exit=is_clean_exit(error)))
    os._exit(1)


async def _run_to_end(program: Callable[[], Any], end: Callable[[BaseException | None], object]) -> None:
    try:
        await program()
    except trio.Cancelled:
        raise  # one of the runtime's own tasks failed
    except BaseException as error:  # noqa: BLE001  # any error in the program is a crash
        end(error)
    end(None)


async def _run_program(identity: RealHostConfig, program: Callable[[Any], object], line: ProcessChannel, source: socket.socket) -> None:
    host = RealHost(identity, line)
    async with trio.open_nursery() as nursery:
        await _start_host(host, identity, line, source, nursery)
        await _run_to_end(partial(program, host), partial(_end_process, line))


def _run_threaded_program(
    setup: Setup, program: Callable[[Any], object], scenario: Scenario, line: ProcessChannel, source: socket.socket
) -> None:
    """Run a plain or asyncio program in the main thread, where it can handle signals.  The transport gets a thread of its own."""
    identity, loop = setup.identity, scenario.loop
    started: Future[ThreadedHost] = Future()

    async def serve() -> None:
        async with trio.open_nursery() as nursery:
            host = ThreadedHost(identity, line, TrioBridge(nursery))
            await _start_host(host, identity, line, source, nursery)
            started.set_result(host)

    def run_transport() -> None:
        try:
            trio.run(serve)
        except BaseException:  # noqa: BLE001  # the host cannot go on without its transport
            traceback.print_exc()
        os._exit(1)

    def end_process(error: BaseException | None) -> None:
        host.bridge.call_sync(partial(_end_process, line, error))

    def end_thread(raised: threading.ExceptHookArgs) -> None:
        if raised.exc_value is None or is_among(raised.exc_value, (SystemExit, *scenario.tolerated_errors)):
            threading.__excepthook__(raised)
        else:
            end_process(raised.exc_value)

    async def run_in_main_thread(rest: Callable[[], Any]) -> None:
        gate = host.transport.gate
        gate_trio_sockets(identity.name, identity.addresses, identity.ports, gate, gate.poll_until_open)
        await _run_to_end(rest, end_process)

    threading.Thread(target=run_transport, name="killpoint transport", daemon=True).start()
    host = started.result()
    gate_sockets(identity.name, identity.addresses, host.transport.gate, in_trio)
    host.app_runner = AppStarter(identity, setup.path)
    threading.excepthook = end_thread
    try:
        rest = _call_main(program, host, loop)
        if rest is not None and loop == "asyncio":
            asyncio.run(rest())
        elif rest is not None:
            trio.run(run_in_main_thread, rest)
    except BaseException as error:  # noqa: BLE001  # any error in the program is a crash
        if not isinstance(error, SystemExit) or error.code not in (None, 0):
            end_process(error)
    threading._shutdown()  # type: ignore[attr-defined]  # wait for the other threads, as the interpreter does at exit
    end_process(None)


def _call_main(program: Callable[[Any], Any], host: ThreadedHost, loop: str) -> Callable[[], Any] | None:
    """Call the program.  If it is a wrapper such as `lambda host: serve(host, 1)`, return an async function that continues it."""
    try:
        result = program(host)
    except RuntimeError as error:
        if loop == "trio":
            advise_async_def(error)
        raise

    async def await_result() -> None:
        await result

    return await_result if inspect.isawaitable(result) else None


async def _handle_commands(source: trio.socket.SocketType, host: RealHost, line: ProcessChannel, go: trio.Event) -> None:
    frames, clock = PickleFrameDecoder(), WallClock()
    while data := await source.recv(65536):
        for order in frames.feed(data):
            match order:
                case Go():
                    go.set()
                case Cuts(links):
                    host.transport.gate.set_cuts(links)
                case ArmedPoints(boundaries):
                    line.armed = boundaries
                case Conditions(memory_limit, clock_offset):
                    host.memory_limit = memory_limit
                    clock.set_offset(clock_offset)
                case ExternalMessage(body):
                    host.tell(body)
    os._exit(1)  # the supervisor has exited


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
