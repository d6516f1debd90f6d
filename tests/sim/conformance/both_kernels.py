"""Run the same code in a simulated host and on the real kernel, and collect the programs to compare."""

import contextlib
import errno
import os
from collections.abc import Iterator

import trio

SAME = {}
"""Programs whose results must be equal.  Each starts in an empty working directory."""

DIFFERENT = {}
"""Programs that show an intended difference, each with its result in a host."""

WITH_PROCESSES = {}
"""Programs that start processes or call C, which only a process host can do."""


def with_processes(program):
    WITH_PROCESSES[program.__name__] = program
    return program


def same(program):
    SAME[program.__name__] = program
    return program


def differs(in_host):
    def register(program):
        DIFFERENT[program.__name__] = program, in_host
        return program

    return register


def attempt(function, *args, **kwargs):
    """Return the result of a call, or the name of its error."""
    try:
        return function(*args, **kwargs)
    except OSError as error:
        return errno.errorcode.get(error.errno, type(error).__name__)
    except (ValueError, TypeError, OverflowError, NotImplementedError, BufferError, RuntimeError) as error:
        return type(error).__name__


@contextlib.contextmanager
def usual_umask() -> Iterator[None]:
    before = os.umask(0o022)
    try:
        yield
    finally:
        os.umask(before)


async def _call(program):
    result = program()
    return await result if hasattr(result, "__await__") else result


def run_on_linux(program, folder):
    with contextlib.chdir(folder), usual_umask():
        return trio.run(_call, program)


class Host:
    """A simulated host that runs one function after another, in the directory `/srv/run`."""

    def __init__(self, persistence="posix"):
        from killpoint.sim.world import World  # not in a process host, which imports this module too

        self._calls, self._results = [], []
        self.world = World({"n1": self._serve}, persistence=persistence)
        self.world.boot()

    async def _serve(self, host):
        os.makedirs("/srv/run", exist_ok=True)
        os.chdir("/srv/run")
        while True:
            await host.receive()
            try:
                self._results.append((await _call(self._calls.pop()), None))
            except Exception as error:
                self._results.append((None, error))

    def run(self, program):
        self._calls.append(program)
        self.world.tell("n1", None)
        assert self.world.run_until(lambda: bool(self._results), within=60), "the program hangs in a host"
        result, error = self._results.pop()
        if error is not None:
            raise error
        return result

    def close(self):
        self.world.tear_down()
