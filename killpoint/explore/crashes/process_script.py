"""Run a plain script as a process host, so that a sweep sees the files that C or Rust code writes."""

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...sim.apps.command import GUEST, Command
from ...sim.apps.process_app import ProcessApp
from ...sim.processes.engine import LockstepEngine
from ...sim.processes.folders import DataFolder
from ...sim.processes.guest.killpoint_script import PREFIX, PRINTED
from ...sim.processes.instance import Instance
from .script_schedules import ENDED

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["ScriptProcess"]


class ScriptProcess(ProcessApp):
    """The program of a script with `process = True`.  `report` gets the host and the outcome of each `check`."""

    def __init__(self, file: Path, arguments: tuple[str, ...], report: Callable[[Any, dict[str, Any]], None]) -> None:
        super().__init__(Command(GUEST / "killpoint_script.py", (str(file), *arguments), {}, {}, frozenset(), file.parent, ()))
        self._report = report
        self._printed: tuple[str, ...] | None = None

    def start(self, machine: Machine, engine: LockstepEngine) -> None:
        """Fork the process.  After a restart, it finds the lines that `main` has printed."""
        script: Any = machine.world.scenario
        script.working, self._printed = True, None
        if machine.incarnation > 1 and isinstance(machine.instance, Instance):
            self._printed = script.printed = script.printed if script.printed is not None else _list_printed(machine)
            machine.instance.installed.discard(self.command.digest)
        super().start(machine, engine)

    def _install(self, folder: DataFolder) -> None:
        if self._printed is not None:
            folder.install(PRINTED, json.dumps(self._printed).encode())

    def read_line(self, machine: Machine, level: str, line: str) -> None:
        """Record a line of the output, or act on the outcome of a function."""
        _, marker, outcome = line.rpartition(PREFIX + "{")  # an incomplete line before it acknowledges nothing
        if not marker:
            super().read_line(machine, level, line)
            return
        # A fault must not strike while the process still has its turn.
        machine.world.schedule_timer(machine.world.now, machine, partial(self._finish, machine, machine.handle, json.loads("{" + outcome)))

    def _finish(self, machine: Machine, host: Any, outcome: dict[str, Any]) -> None:
        if machine.handle is not host:
            return
        script: Any = machine.world.scenario
        script.working = False
        if outcome:
            self._report(host, outcome)
            return
        machine.count_hit(ENDED)
        machine.world.event_log.passed_killpoint(machine, ENDED)
        if machine.armed:
            machine.world.targeting.hit(machine, ENDED)


def _list_printed(machine: Machine) -> tuple[str, ...]:
    return tuple(line.text for line in machine.world.event_log.logs if line.level == "print")
