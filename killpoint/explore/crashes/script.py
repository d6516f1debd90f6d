"""Wrap a plain script as a scenario.  The script's `main` is crashed at some point, and its `check` then inspects the files.

Each start of the host executes the script again and reloads its modules (`imports.py`), as a new process would.  The lines that
`main` printed count as acknowledgements.  `check` receives them if it takes an argument.
"""

import ast
import asyncio
import inspect
import re
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib.util import decode_source
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, cast

import msgspec

from ...properties._support.signatures import read_parameters
from ...properties.history import Event, Observe
from ...properties.judged import Judged
from ...properties.verdict import Monitor, Property, Status, Verdict
from ...sim import faults
from ...sim.base.exit_status import is_success
from ...sim.base.frames import innermost_user_frame
from ...sim.interpose.filesystem.host_files import files_of
from ...sim.scenario import Scenario, ScenarioHooks
from ...sim.schedule import Schedule
from ...sim.threaded import calling_thread
from ..support.user_modules import put_first
from .script_engine import advance_while, async_functions, join_threads, uses_asyncio
from .script_schedules import ENDED, draw_schedule, find_points
lazy from ...report.json_text import escape_surrogates
lazy from ..support.errors import NemesisRefusedError
lazy from ..support.reasons import CheckEvidence, pattern_of
lazy from .imports import script_imports
lazy from .process_script import ScriptProcess
lazy from .script_module import ScriptModule

if TYPE_CHECKING:
    from ...sim.machine import SimHost
    from ...sim.world import World

__all__ = ["ENDED", "FUNCTIONS", "Script", "is_script", "load_script"]

FUNCTIONS = ("main", "check")
"""The names of a script's two functions, unless its reference gives others."""


class ScriptCheck(msgspec.Struct, frozen=True):
    """The property that reports the result of the script's `check` function after each restart.

    The kind of evidence is the name of the exception that `check` raised, or `reason` if it returned a reason.
    """

    name: str = "check"

    def start(self) -> Monitor:
        """Return a new monitor for one run."""
        return _CheckMonitor()


class _CheckMonitor:
    def __init__(self) -> None:
        self._times = 0

    def feed(self, event: Event) -> Verdict | None:
        if not isinstance(event, Observe) or "check" not in event.values:
            return None
        self._times += 1
        found = event.values["check"]
        if not isinstance(found, tuple):
            return None
        kind, reason, where = map(str, found)
        place = f"at {where}" if where else ""
        evidence = CheckEvidence(kind, (f"    {place}",) if place else (), events=(event.index,), hosts=(event.host,), place=place)
        return Verdict("check", Status.INVALID, reason, evidence)

    def finish(self) -> Verdict:
        if not self._times:
            return Verdict("check", Status.UNKNOWN, "check() did not return before the run ended; it may be blocked")
        return Verdict("check", Status.VALID, f"it found nothing wrong, {self._times} times")

    def count_judged(self) -> Judged:
        return Judged(self._times, "call")


class Script(Scenario):
    """A plain script with `main` and `check`."""

    source: ClassVar[str] = ""
    file: ClassVar[str] = ""
    functions: ClassVar[tuple[str, str]] = FUNCTIONS
    tolerates = 1
    clients = 1
    calm = 1.0
    killpoints = (ENDED,)
    faults = faults.kills() | faults.power_losses()
    properties: tuple[Property, ...] = (ScriptCheck(),)

    def __init__(self) -> None:
        self.printed: tuple[str, ...] | None = None
        """The lines that `main` printed before the first restart."""
        self.working = False
        """True from the start of a threaded `main` or `check` until one of them returns."""

    @classmethod
    def _kp_private_hooks(cls) -> _ScriptHooks:
        return _ScriptHooks(cls)

    @classmethod
    def code_digest(cls) -> str:
        """Return a digest of the script's source."""
        return sha256(cls.source.encode()).hexdigest()[:16]


class _ScriptHooks(ScenarioHooks[Script]):
    serves_clients = False
    sweep_states = 256  # a crash of a script costs much less than one of a cluster

    def script_source(self) -> str:
        return self.scenario.source

    def find_import_hook(self) -> Callable[[Callable[[Any], Any], Any], Any]:
        return script_imports.execute

    def definition(self) -> tuple[str, str]:
        return self.scenario.file, ",".join(self.scenario.functions)

    def own_reference(self) -> str:
        return self.scenario.file if self.scenario.functions == FUNCTIONS else ":".join(self.definition())

    def check_nemesis(self, nemesis: object) -> None:
        if nemesis is not None:
            advice = "leave out --nemesis, or write a Scenario"
            raise NemesisRefusedError(f"{self.scenario.label()} is a plain script, and nemeses need clients", advice)

    def own_schedule(self, seed: int, number: int, budget: str | None) -> Schedule:
        return draw_schedule(self.scenario, seed, number, budget)

    def is_unfinished(self, reached: Iterable[str] | None = None) -> bool:
        if reached is None:
            reached = (point.event for point in find_points(self.scenario))
        return ENDED not in reached

    def reason_key(self, verdict: Verdict) -> str:
        return pattern_of(verdict, self.scenario)  # all reasons that `check` returns share one kind of evidence

    def prolong_phase(self, world: World) -> None:
        script = world.scenario
        assert isinstance(script, Script)
        advance_while(world, lambda: script.working)


def is_script(path: str | Path, functions: tuple[str, str] = FUNCTIONS) -> bool:
    """Return True if a file defines both functions.  The file is not executed."""
    return set(functions) <= _find_functions(Path(path))


def _find_functions(path: Path) -> set[str]:
    try:
        tree = ast.parse(path.read_bytes())
    except OSError, SyntaxError, ValueError:
        return set()
    return {node.name for node in tree.body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)}


def load_script(path: str | Path, functions: tuple[str, str] = FUNCTIONS) -> type[Script]:
    """Return the scenario class for a script.  The class is cached until the file's content changes."""
    return _make_script_class(str(path), decode_source(Path(path).read_bytes()), functions)


@cache
def _make_script_class(path: str, source: str, functions: tuple[str, str]) -> type[Script]:
    tree = ast.parse(source)
    script = ScriptModule(Path(path).resolve(), source, tree)
    name = Path(path).stem
    put_first(*script.folders)

    def begin(host: SimHost, function: str) -> Callable[..., object]:
        """Execute the script, as a new process would, and return one of its functions."""
        script_imports.reset()
        host.world.drive.renew_streams()
        files_of(host._machine).show_empty_folder(str(script.file.parent))
        found: Callable[..., object] = getattr(script.execute(), function)
        return found

    on_asyncio = uses_asyncio(tree)
    on_trio = set() if on_asyncio else async_functions(tree)

    def call(host: SimHost) -> object:
        """Call `main` in the first incarnation, and `check` in the others."""
        arguments = []
        scenario = _scenario_of(host)
        if host.incarnation > 1 and scenario.printed is None:
            scenario.printed = tuple(line.text for line in host.world.event_log.logs if line.level == "print")
        function = begin(host, functions[0] if host.incarnation == 1 else functions[1])
        if host.incarnation > 1 and read_parameters(function):
            arguments.append(list(scenario.printed or ()))
        try:
            result = function(*arguments)
        except SystemExit as error:
            if not is_success(error):
                raise
            return None
        return _await(result) if inspect.isawaitable(result) else result

    async def trio_host(host: SimHost, started: object = None) -> None:
        try:
            result = call(host) if started is None else started
            result = await result if inspect.isawaitable(result) else result
        except (Exception, SystemExit) as error:  # `check` may report a failure with any exception
            if host.incarnation == 1:
                raise
            _report_exception(host, error)
        else:
            if host.incarnation == 1:
                await host.killpoint(ENDED)
            else:
                _report_result(host, result)
        _scenario_of(host).working = False

    def threaded_host(host: SimHost) -> object:
        _scenario_of(host).working = True
        if host.incarnation > 1 and functions[1] in on_trio:
            return trio_host(host)
        calling_thread().engine.rule_out_trio()  # so that it gets a threaded host's locks
        try:
            result = call(host)
            if inspect.isawaitable(result):
                if not on_asyncio:
                    return trio_host(host, result)
                result = asyncio.run(cast("Coroutine[Any, Any, object]", result))
        except (Exception, SystemExit) as error:  # `check` may report a failure with any exception
            if host.incarnation == 1:
                raise
            _report_exception(host, error)
        else:
            if host.incarnation == 1:
                join_threads()
                _ = host.killpoint(ENDED)  # an ordinary call in a thread
            else:
                _report_result(host, result)
        _scenario_of(host).working = False
        return None

    host: Callable[..., object] = trio_host if functions[0] in on_trio else threaded_host
    if _read_setting(tree, "process") is True:
        arguments = script.full_name, script.package, *functions, "asyncio" if on_asyncio else "trio", *map(str, script.folders)
        host = ScriptProcess(script.file, arguments, _report_outcome)
    members: dict[str, object] = {"hosts": {re.sub(r"\W+", "-", name) or "script": host}, "source": source, "file": path}
    members |= {"name": name, "__module__": __name__, "waive": _read_setting(tree, "waive")}
    if functions != FUNCTIONS:
        members |= {"functions": functions, "name": f"{name}-{functions[0]}"}
    return type("Script", (Script,), members)


def _read_setting(tree: ast.Module, name: str) -> object:
    """Return the literal value of a script's top-level variable.  Only hosts execute a script, so the value comes from its source."""
    for statement in tree.body:
        match statement:
            case ast.Assign(targets=[ast.Name(id=target)], value=value) if target == name:
                with suppress(ValueError):  # the script's own variable
                    return ast.literal_eval(value)
    return ()


def _scenario_of(host: SimHost) -> Script:
    scenario = host.world.scenario
    assert isinstance(scenario, Script)
    return scenario


async def _await(awaitable: Awaitable[object]) -> object:
    try:
        return await awaitable
    except SystemExit as error:
        if not is_success(error):
            raise
        return None


def _report_exception(host: SimHost, error: BaseException) -> None:
    frame = innermost_user_frame(error)
    where = f"{frame.filename}:{frame.lineno} in {frame.name}" if frame is not None else ""
    message = f"{type(error).__name__}: {error}" if str(error) else f"{type(error).__name__}{f' at {frame.line}' if frame else ''}"
    host.observe(check=(type(error).__name__, escape_surrogates(message), where))


def _report_outcome(host: SimHost, outcome: dict[str, Any]) -> None:
    """Report the outcome of a `check` in a process host."""
    if "error" not in outcome:
        _report_result(host, outcome["result"])
        return
    kind, message, where = outcome["error"]
    host.observe(check=(kind, escape_surrogates(f"{kind}: {message}" if message else kind), where))


def _report_result(host: SimHost, reason: object) -> None:
    if isinstance(reason, bool):  # `return everything_is_there` could be meant either way
        reason = f"check() returned {reason}: let it return nothing if all is well, and otherwise the reason"
    host.observe(check=("reason", escape_surrogates(str(reason)), "") if reason else "passed")
