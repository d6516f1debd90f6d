"""Test clusters outside the simulator.  Every process is stopped by its id at the end."""

import io
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from itertools import permutations
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from relays import Relays, relays

from killpoint.model.civictrust.command import main
from killpoint.model.civictrust.command.installation import NODE, Node, parse_address, read, write
from killpoint.real.service import background

DEADLINE = 20.0


class Done(NamedTuple):
    """The exit code and output of a command."""

    code: int
    output: str
    complaint: str

    @property
    def json(self) -> Any:
        return json.loads(self.output)


def civictrust(*arguments: object) -> Done:
    """Run a command in this process, which saves starting one."""
    output, complaint = io.StringIO(), io.StringIO()
    with redirect_stdout(output), redirect_stderr(complaint):
        code = main([str(argument) for argument in arguments])
    return Done(code, output.getvalue(), complaint.getvalue())


def until(condition: Callable[[], Any], what: str) -> Any:
    """Poll `condition` and return its first truthy result."""
    deadline = time.monotonic() + DEADLINE
    while not (answer := condition()):
        assert time.monotonic() < deadline, f"still not so after {DEADLINE:g} s: {what}"
        time.sleep(0.02)
    return answer


class RealCluster:
    """A cluster outside the simulator, with its files in one folder."""

    def __init__(self, folder: Path, network: Relays | None = None) -> None:
        self.folder = folder
        self.network = network

    @property
    def names(self) -> list[str]:
        """The names of all processes, including the log."""
        return sorted(path.parent.name for path in self.folder.glob(f"*/{NODE}"))

    def run(self, *arguments: object) -> Done:
        """Run a command against this cluster."""
        command, *others = arguments
        return civictrust(command, "--cluster", self.folder, *others)

    def start(self, *names: str) -> None:
        """Start processes, all if none is named."""
        # Start them in parallel, because each spends most of its startup on imports.
        waiting = [name for name in names or self.names if self.process(name) is None]
        with ThreadPoolExecutor(len(self.names)) as threads:
            for code, name in zip(threads.map(self._serve, waiting), waiting, strict=True):
                assert code == 0, (name, self.output(name)[-1000:])

    def _serve(self, name: str) -> int:
        command = [sys.executable, "-m", "killpoint.model.civictrust.command", "serve", name, "--detach", "--cluster", str(self.folder)]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode

    def output(self, name: str) -> str:
        """Return a process's output."""
        return (self.folder / name / "output.txt").read_text("utf-8")

    def process(self, name: str) -> int | None:
        """Return the id of a process, if it is running."""
        return background.find_lock_holder(self.folder / name / "lock")

    def kill(self, name: str) -> None:
        """Kill a process without a clean shutdown."""
        process = self.process(name)
        assert process is not None
        os.kill(process, signal.SIGKILL)
        until(lambda: self.process(name) is None, f"{name} is dead")

    def status(self) -> dict[str, Any]:
        """Return the result of `civictrust status --json`."""
        return self.run("status", "--json").json

    def until_well(self) -> None:
        """Wait until the status reports no problem."""
        until(lambda: self.status()["well"], "all is well")

    def leader(self) -> str:
        """Return the leader's name."""

        def leading() -> str:
            told = self.status()["processes"]
            return next((name for name, facts in told.items() if facts.get("role") == "leader"), "")

        return str(until(leading, "somebody leads"))

    def end(self) -> None:
        """Kill every process that is still running."""
        for name in self.names:
            if self.process(name) is not None:
                self.kill(name)


@contextmanager
def cluster(folder: Path, *options: object, start: bool = True, network: bool = False) -> Iterator[RealCluster]:
    """Run a cluster on free ports during the block.  With `network`, its members connect through relays that can be cut."""
    made = civictrust("init", folder, "--port", 0, *options)
    assert made.code == 0, made.complaint
    if network:
        names = sorted(path.parent.name for path in folder.glob(f"*/{NODE}"))
        nodes = {name: read(folder / name / NODE, Node) for name in names}
        targets = {(near, far): tuple(parse_address(nodes[far].listen)) for near, far in permutations(names, 2)}
        with relays(targets) as between:
            for name, node in nodes.items():
                ways = {far: f"127.0.0.1:{between.ports[name, far]}" for far in names if far != name}
                log = ways.pop("log", node.log)
                write(folder / name / NODE, msgspec.structs.replace(node, nodes={**node.nodes, **ways}, log=log))
            yield from _running(RealCluster(folder, between), start=start)
    else:
        yield from _running(RealCluster(folder), start=start)


def _running(made: RealCluster, *, start: bool) -> Iterator[RealCluster]:
    try:
        if start:
            made.start()
        yield made
    finally:
        made.end()
