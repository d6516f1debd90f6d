"""The supervisor's handle on one host of a real run, which has at most one process at a time.

A host is `down`, `starting` (loading its program) or `up`.  All reports of a killed process are read before the next process starts.
`kill` returns only after the process has died, so later events in the history really are later.
"""

import os
import signal
import socket
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO

import trio

from ..explore.determinism.confirm import fresh_environment
from ..properties.history import Value
from ..sim.base.proxies import drop_real_proxies
from ..sim.devices.memory import MemoryLimits
from ..sim.disk.errors import ActiveDiskEffects
from ..sim.injecting.targeting import ArmedFault
from .clock import RealMachineClock
from .control_channel import BoundaryHit, HostEvent
from .control_messages import ArmedPoints as ArmedBoundaries
from .control_messages import Conditions, Cuts, ExternalMessage, Go, Setup
from .disk_image import RealImage
from .wire import PickleFrameDecoder, frame

__all__ = ["RealMachine"]

OUTPUT = "output.txt"
"""The file, next to a host's disk folder, that collects the stdout and stderr of all its incarnations."""

EXIT_TIMEOUT = 0.2
"""The seconds that a process may take to exit after closing its control channel."""


class RealMachine:
    """One host.  `folder` holds its disk and output.  `setup` builds the first message for each new incarnation."""

    slow = 0.0
    disk_troubles = ActiveDiskEffects()
    """Always empty, because disk errors cannot be injected into a real disk."""
    last_loss = None
    """Always None, because a power loss cannot discard the unsynced writes of a real disk."""
    instance = processes = None
    """Always None, because the simulator schedules none of a real host's processes."""

    def __init__(self, name: str, role: str, folder: Path, setup: Callable[[RealMachine], Setup], hash_seed: int = 0) -> None:
        self.name = name
        self.role = role
        self.folder = folder
        self.lost_durable_data = self.is_forked = False
        self.external_cuts = 0
        self.affected: Counter[str] = Counter()  # stays empty, because the supervisor cannot see inside a process
        self.paused = False
        self.stopping: Callable[[], None] | None = None
        """While the process shuts down after a fault's SIGTERM, the function to call when it has ended."""
        self.incarnation = 0
        self.version = ""
        self.memory_limits = MemoryLimits(self._send_conditions)
        self.clock = RealMachineClock(self._send_conditions)
        self.disk = RealImage(folder / "disk")
        self.observed: dict[str, Value] = {}
        self.armed: dict[str, list[ArmedFault]] = {}
        self.state = "down"
        self.ended_at = 0.0
        """When a process of this host last ended, on the monotonic clock."""
        self.silent = trio.Event()
        """Set once all reports of the last process have been read."""
        self.silent.set()
        self._setup = setup
        self._hash_seed = hash_seed
        self._process: subprocess.Popen[bytes] | None = None
        self._orders: socket.socket | None = None
        self._outbox: list[object] = []
        self._partial_frame = b""
        self._answers: socket.socket | None = None

    @property
    def alive(self) -> bool:
        """True while the program is running or paused."""
        return self.state == "up"

    @property
    def coming_up(self) -> bool:
        """True while the process is loading its program."""
        return self.state == "starting"

    @property
    def running(self) -> bool:
        """True while a process exists, even if its program has not started."""
        return self._orders is not None

    # -- starting and stopping --------------------------------------------------------------------

    def start_process(self, cuts: frozenset[tuple[str, str]]) -> trio.socket.SocketType:
        """Start a new process.  Return the socket on which it reports events."""
        self.incarnation += 1
        self.observed = {}
        self.paused = False
        self.state = "starting"
        self.silent = trio.Event()
        news, up = socket.socketpair()
        self._orders, orders = socket.socketpair()
        self._orders.setblocking(False)
        self._outbox, self._partial_frame = [], b""
        self._answers = news.dup()
        self.folder.mkdir(parents=True, exist_ok=True)
        with (self.folder / OUTPUT).open("ab") as output:
            self._process = self._spawn(up, orders, output)
        up.close()
        orders.close()
        self.queue_message(self._setup(self))
        self.cut(cuts)
        self._send_conditions()
        self._send_armed_points()
        return trio.socket.from_stdlib_socket(news)

    def _spawn(self, up: socket.socket, orders: socket.socket, output: IO[bytes]) -> subprocess.Popen[bytes]:
        environment = {**fresh_environment(self._hash_seed), "PYTHONUNBUFFERED": "1"}
        for name in os.environb.keys() - drop_real_proxies(os.environb).keys():
            del environment[os.fsdecode(name)]
        return subprocess.Popen(  # noqa: S603  # our own command
            [sys.executable, "-m", "killpoint.real.process", str(up.fileno()), str(orders.fileno())],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            pass_fds=(up.fileno(), orders.fileno()),
            env=environment,
            start_new_session=True,  # Ctrl-C is for the supervisor to handle
        )

    async def read_reports(
        self, news: trio.socket.SocketType, heard: Callable[[HostEvent], None], stood: Callable[[BoundaryHit], None]
    ) -> None:
        """Read the process's reports until it exits.  Pass events to `heard` and hits on injection points to `stood`."""
        frames = PickleFrameDecoder()
        with news:
            try:
                while data := await news.recv(65536):
                    for report in frames.feed(data):
                        if isinstance(report, BoundaryHit):
                            stood(report)
                        else:
                            heard(report)
            except ConnectionResetError:
                pass  # the process was killed with a message unread
        self.silent.set()

    def kill(self) -> float:
        """Send SIGKILL and wait for the process to die.  Return that time on the monotonic clock."""
        self.ended_at = time.monotonic()  # a client's thread may notice the death before this one does
        self._signal_process_group(signal.SIGKILL)
        assert self._process is not None
        self._process.wait()
        self._clean_up_after_exit()
        return time.monotonic()

    def terminate(self) -> None:
        """Send SIGTERM to the process.  As under a supervisor, it must stop its children itself."""
        assert self._process is not None
        self._process.terminate()

    def reap(self) -> int | None:
        """Return the exit status of a process that closed its channel, or None if the supervisor had already killed it."""
        if self._orders is None:
            return None
        assert self._process is not None
        try:
            # A process without a control channel has left the run, so kill it if it does not exit.
            status = self._process.wait(timeout=EXIT_TIMEOUT)
        except subprocess.TimeoutExpired:
            status = None
        self._signal_process_group(signal.SIGKILL)
        self._process.wait()
        self._clean_up_after_exit()
        return -signal.SIGKILL if status is None else status

    def _clean_up_after_exit(self) -> None:
        self.ended_at = time.monotonic()
        self.state = "down"
        self.paused = False
        for end in (self._orders, self._answers):
            if end is not None:
                end.close()
        self._orders = self._answers = None
        stopped, self.stopping = self.stopping, None
        if stopped is not None:
            stopped()

    def stop(self, *, on: bool) -> None:
        """Send SIGSTOP if `on` is true, and SIGCONT otherwise."""
        self._signal_process_group(signal.SIGSTOP if on else signal.SIGCONT)
        self.paused = on

    def _signal_process_group(self, number: int) -> None:
        """Signal the whole process group, because a host includes its child processes."""
        assert self._process is not None
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, number)

    # -- messages to the process ------------------------------------------------------------------

    def queue_message(self, what: object) -> None:
        """Queue a message for the process.  A `Cuts`, `ArmedPoints` or `Conditions` message replaces a queued one of the same type."""
        if isinstance(what, Cuts | ArmedBoundaries | Conditions):
            self._outbox = [other for other in self._outbox if type(other) is not type(what)]
        self._outbox.append(what)
        self.flush_queue()

    def flush_queue(self) -> None:
        """Send as much of the queue as the socket accepts without blocking.  A paused process gets the rest later."""
        while self._orders is not None and (self._partial_frame or self._outbox):
            if not self._partial_frame:
                self._partial_frame = frame(self._outbox.pop(0))
            try:
                self._partial_frame = self._partial_frame[self._orders.send(self._partial_frame) :]
            except BlockingIOError:
                return
            except OSError:  # the process has exited
                self._outbox.clear()
                self._partial_frame = b""

    def start_program(self) -> None:
        """Mark the host as up and start its program."""
        self.state = "up"
        self.queue_message(Go())

    def release_from_injection_point(self) -> None:
        """Release a process that is blocked at an injection point."""
        if self._answers is not None:
            with suppress(OSError):
                self._answers.send(b".")

    def cut(self, links: frozenset[tuple[str, str]]) -> None:
        """Send the current set of cut links to the process."""
        self.queue_message(Cuts(links))

    def _send_conditions(self) -> None:
        """Send the memory limit and clock offset to the process, if there is one.  A new process gets them at startup."""
        if self._orders is not None:
            self.queue_message(Conditions(self.memory_limits.smallest, self.clock.offset))

    def tell(self, body: Value) -> None:
        """Send the program a message from outside the system under test."""
        self.queue_message(ExternalMessage(body))

    def disconnect(self) -> None:
        """Do nothing, because all hosts share the real kernel."""

    # -- injection points -------------------------------------------------------------------------

    def install(self, _program: object, version: str) -> None:
        """Select the version for the next start.  The process looks up that version's program itself."""
        self.version = version

    def arm(self, armed: ArmedFault) -> None:
        """Arm an action for one of this host's injection points."""
        self.armed.setdefault(armed.event, []).append(armed)
        self._send_armed_points()

    def disarm(self, armed: ArmedFault) -> None:
        """Disarm an action, if it is armed."""
        waiting = self.armed.get(armed.event, [])
        if armed in waiting:
            waiting.remove(armed)
            if not waiting:
                del self.armed[armed.event]
            self._send_armed_points()

    def disarm_all(self) -> None:
        """Disarm all actions."""
        self.armed.clear()
        self._send_armed_points()

    def _send_armed_points(self) -> None:
        self.queue_message(ArmedBoundaries(frozenset(self.armed)))
