"""Keep the measurements of a scenario on disk, for as long as the runs that made them would be the same.

A stored measurement decides which schedules a seed gives, so any doubt counts as a change:

- The key has the scenario as it is in memory (`identity.py`), the starts of its process hosts, the environment and the import path.
- The inputs are the record of `inputs.py`, the paths that the hosts have looked for, and the inputs of the other stored results in use,
  such as the imports of a zygote.
- No entry is read or written if an input is newer than this process, which may then run older code than the disk has.
"""

import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from ..apps.app_hosts import TrialSession
from ..apps.process_app import ProcessApp
from ..base.c_library import BuildError
from ..base.read_log import ReadLog, logging_reads
from ..processes import find_process_hosts
from ..processes.file_states import read_inputs
from ..processes.guest.killpoint_edits import VARIABLE as EDITS
from ..processes.read_cache import Entry, ReadCache, list_used_inputs
from ..processes.tracing import is_trace_complete
from ..scenario import Scenario
from ..scenario.validation import first_scenario_problem
from ..servers import ServerProgram
from .identity import digest_value
from .inputs import list_inputs, list_module_files
from .learning import prepare_hosts

__all__ = ["MeasurementCache"]

_FORMAT = "measurements/2"
_BOOKKEEPING = ("_", "OLDPWD", "SHLVL", "PYTEST_XDIST_TESTRUNUID", "PYTEST_XDIST_WORKER")
"""The environment variables that differ between equal commands.  The name of the current test counts, because its fixtures may patch."""


def _find_process_start() -> float:
    """Return the real Unix time at which this process started, or the present time if that is unknown."""
    if sys.platform == "linux":
        with suppress(OSError, ValueError, IndexError, AttributeError):
            ticks = int(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[19])
            return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + ticks / os.sysconf("SC_CLK_TCK")
    return time.time()


_PROCESS_START = _find_process_start()
"""It is read at import, because a forked worker has the modules of its parent."""


class MeasurementCache:
    """The stored measurements of a scenario, by name.  The object does not keep the scenario alive.

    Args:
        list_scenarios: Returns the scenario, and the mutant if the measurements are of one.
        open_session: The class `Session`.
    """

    def __init__(self, list_scenarios: Callable[[], Iterable[type[Scenario]]], open_session: Callable[..., TrialSession]) -> None:
        self._list_scenarios = list_scenarios
        self._open_session = open_session
        self._log = ReadLog()
        self._stored: dict[str, Any] = {}
        self._cache = self._open()
        entry = None if self._cache is None else self._cache.load()
        if entry is None or not isinstance(entry.data, dict):
            return
        if not any(each.has_changed_since(_PROCESS_START) for each in entry.inputs):
            self._stored = entry.data

    def load(self, name: str, kind: object) -> object:
        """Return a measurement as a value of the type `kind`, or `msgspec.UNSET` if it is not stored."""
        with suppress(KeyError, msgspec.ValidationError):
            return msgspec.convert(self._stored[name], kind)
        return msgspec.UNSET

    @contextmanager
    def measuring(self) -> Iterator[dict[str, object]]:
        """Collect the reads of the runs inside the block, and then store the measurements that it has put into the dictionary."""
        results: dict[str, object] = {}
        if self._cache is None:
            yield results
            return
        with logging_reads(self._log):
            yield results
        if not results or self._cache is None:  # a measurement inside the block may have given the entry up
            return
        present = self._open()
        if present is None or present.name != self._cache.name or not self._is_log_complete():
            self._cache = None  # later measurements may build on this one
            return
        self._stored |= msgspec.to_builtins(results)
        present.store(Entry(self._stored, {}, read_inputs(self._list_paths())), _PROCESS_START)

    def _open(self) -> ReadCache | None:
        """Return the entry for the present state of the scenario, or None if it cannot have one."""
        if EDITS in os.environ:  # `killpoint safeguards` runs each version of the code once, and no file has that code
            return None
        scenarios = tuple(self._list_scenarios())
        starts = []
        for kind in scenarios:
            if first_scenario_problem(kind) is not None:  # the run reports it
                return None
            kind.operations()  # the first call adds their types to the methods
            prepare_hosts(kind(), self._open_session)
            starts += [(name, program.describe_start(name)) for name, program in find_process_hosts(kind)]
        variables = sorted(item for item in os.environ.items() if item[0] not in _BOOKKEEPING)
        with suppress(BuildError, OSError):
            folder = str(Path.cwd())
            process = folder, sys.executable, sys.path, tuple(sys.flags), variables
            digest = digest_value((scenarios, ascii(starts), ascii(process)))
            if digest is not None:
                return ReadCache((_FORMAT, digest), folder, shelf="measurements", has_processes=bool(starts))
        return None

    def _is_log_complete(self) -> bool:
        apps = [(program, notes) for program, notes in self._log.notes.items() if isinstance(program, ProcessApp)]
        return self._log.is_repeatable and all(is_trace_complete(notes, program.command.list_real_paths) for program, notes in apps)

    def _list_paths(self) -> Iterator[tuple[str, bool]]:
        """Yield each real path on which the measurements depend, and whether it was listed."""
        yield from self._log.paths
        yield from list_used_inputs()
        for program, notes in self._log.notes.items():
            if isinstance(program, ProcessApp):
                yield from program.command.list_dependencies(notes)
        for folder in sys.path:  # a new name may be a module, or another version of a package
            yield str(Path(folder).absolute()), True
        for _, file in list_module_files():  # even another test's module may patch the program
            yield file, False
        for kind in self._list_scenarios():
            for path in list_inputs(kind):
                yield path, False
            for _, server in find_process_hosts(kind):
                if isinstance(server, ServerProgram):
                    yield str(server.find_executable()), False
