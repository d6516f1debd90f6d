"""Start and stop daemon processes on loopback, for tests."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import trio

from killpoint.model.statehouse.engine import Engine, Settings
from killpoint.model.statehouse.recovery import has_store

DEADLINE = 20.0


class Daemon:
    """A `statehoused` process and its log so far."""

    def __init__(self, data: Path, arguments: Sequence[str] = (), **settings: str) -> None:
        environment = {**os.environ, "STATEHOUSE_DATA_DIR": str(data), "STATEHOUSE_LISTEN_ADDR": "127.0.0.1:0", **settings}
        command = [sys.executable, "-m", "killpoint.model.statehouse.daemon", *arguments]
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        self.said: list[str] = []
        self._more = threading.Condition()
        self._over = False
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stderr is not None
        for line in self.process.stderr:
            with self._more:
                self.said.append(line.rstrip())
                self._more.notify_all()
        with self._more:
            self._over = True
            self._more.notify_all()

    def line(self, text: str, number: int = 1) -> str:
        """Wait for the n-th matching log line."""

        def found() -> list[str]:
            return [line for line in self.said if text in line]

        with self._more:
            self._more.wait_for(lambda: self._over or len(found()) >= number, DEADLINE)
        assert len(found()) >= number, f"{text!r} was not said: {self.said}"
        return found()[number - 1]

    def address(self, number: int = 1) -> str:
        """Wait until the daemon listens, and return its address.  `number` counts its starts under a supervisor."""
        return self.line("listening on", number).rpartition(" ")[2]

    def end(self, with_signal: int | None = signal.SIGTERM) -> int:
        """Signal the daemon or wait for it to exit, and return its exit code."""
        if with_signal is not None and self.process.poll() is None:
            self.process.send_signal(with_signal)
        code = self.process.wait(DEADLINE)
        self._reader.join(DEADLINE)
        return code


def create_store(data: Path, **settings: str) -> None:
    """Create a store unless the directory has one.  This saves the start of a process for `--init`."""

    async def create() -> None:
        engine = await Engine.open(Settings.from_environment({"STATEHOUSE_DATA_DIR": str(data), **settings}), log=print, create=True)
        await engine.close()

    if not has_store(data):
        trio.run(create)


@contextmanager
def daemon(data: Path, *arguments: str, **settings: str) -> Iterator[Daemon]:
    """Run a daemon for the duration of a `with` block.  Create its store first, if there is none."""
    create_store(data, **settings)
    running = Daemon(data, arguments, **settings)
    try:
        yield running
    finally:
        if running.process.poll() is None:
            running.end()
        assert running.process.stderr is not None
        running.process.stderr.close()
