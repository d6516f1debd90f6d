"""Report the exceptions of a host: those that end its program, and those that an event loop or a framework catches.

An exception either becomes a `crash` incident, which fails `NoCrash`, or is counted for the summary.  Counting changes neither the history
nor the digest.
"""

import errno
import traceback
from collections import Counter
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, NamedTuple

from ...properties.verdict import Status, Verdict
from ..base.frames import ADVICE, FOREIGN, is_program, is_simulator, list_crash_frames
from ..base.user_errors import SimulatorError
from ..cpython.opcodes import is_raising
from ..recording.outcomes import HandledError, Handling
from ..recording.tails import TailLog
from . import driving as running
from .host_errors import NO_REFUSAL, REFUSAL_MARK, Crash, locate, unwrap_group

if TYPE_CHECKING:
    from .engine import EngineHost

__all__ = ["ErrorLog", "HostWarning", "describe_crash", "read_message"]

_OPTIONAL = (errno.ENOSYS, errno.ENOPROTOOPT)
"""The errors with which real kernels refuse a call or an option that they lack.  A program must cope with them."""

_ACCIDENTS = (AttributeError, IndexError, KeyError, NameError, ZeroDivisionError)
"""The exceptions that mean a bug if the simulator's code causes them.  A program's bad arguments cause other types."""

_NO_ASYNCIO = 'this code runs on trio or in a plain thread; set `loop = "asyncio"` in the scenario, or call asyncio.run from a plain `def`'


class HostWarning(NamedTuple):
    """A warning that a host has issued.  `own_filters` are the entries that the host has added to `warnings.filters`."""

    message: Warning | str
    category: type[Warning]
    filename: str
    line: int
    own_filters: tuple[object, ...]


class ErrorLog:
    """The exceptions of one run that did not end a program.

    Attributes:
        counts: How often each (handling, exception, source line) occurred.
        messages: The last message of each counted exception.
        tails: The writes that left the old end of a file.
        tolerated: The types, or names of types, that may end a thread, or reach an event loop's exception handler or a log.
        tolerated_refusals: The refused calls that are neither counted nor cast doubt on a failure.
        has_died_of_refusal: Whether a refusal has ended a program, so that the crash explains itself.
        reporting: The exception whose crash is being recorded, for a debugger.
        is_closed: Whether the run has been judged, and continues only so that its threads can finish.
    """

    def __init__(self, tolerated: Collection[type[BaseException] | str], tolerated_refusals: Collection[str]) -> None:
        self.counts: Counter[tuple[Handling, str, str]] = Counter()
        self.messages: dict[tuple[Handling, str, str], str] = {}
        self.tails = TailLog()
        self._on_warning: Callable[[HostWarning], None] = lambda _warning: None
        self.tolerated = tolerated
        self.tolerated_refusals = tolerated_refusals
        self._refused: tuple[str, str] | None = None
        self._refusal_message = ""
        self._fatal: Verdict | None = None
        self.has_died_of_refusal = self.is_closed = False
        self.reporting: BaseException | None = None
        self._on_report: Callable[[BaseException], None] = lambda _error: None

    def call_on_report(self, callback: Callable[[BaseException], None]) -> None:
        """Call `callback` with each exception that becomes a crash."""
        self._on_report = callback

    def call_on_warning(self, callback: Callable[[HostWarning], None]) -> None:
        """Call `callback` with each distinct warning of a host."""
        self._on_warning = callback

    def report_warning(self, warning: HostWarning) -> None:
        """Pass a warning to the callback."""
        self._on_warning(warning)

    def close(self) -> None:
        """Ignore all further refusals, crashes and exceptions, except failed assertions."""
        self.is_closed = True

    def reopen(self) -> None:
        """Undo `close`, because an exception has to fail the run."""
        self.is_closed = False

    def count(self, handling: Handling, error: BaseException, where: str = "", *, label: str = "") -> None:
        """Count an exception at `where`, or else at the line that raised it.  Reports call it `label`, or else by its type."""
        if self.is_closed:
            return
        error = unwrap_group(error)
        key = handling, label or type(error).__name__, where or locate(error)
        self.counts[key] += 1
        self.messages[key] = read_message(error)

    def summarize(self) -> tuple[HandledError, ...]:
        """Return the counts for a record."""
        counted = [HandledError(*key, times) for key, times in self.counts.items()]
        return (*counted, *self.tails.summarize())

    def count_refusal(self, handling: Handling, call: str, where: str, error: Exception) -> None:
        """Count a call that the simulator is about to answer with `error`, unless the scenario tolerates its refusal."""
        vars(error)[REFUSAL_MARK] = handling, call, where
        if self.is_closed or call in self.tolerated_refusals:
            return
        self.counts[handling, call, where] += 1
        is_possible = isinstance(error, OSError) and error.errno in _OPTIONAL
        if self._refused is None and not is_possible:
            self._refused = call, where
            self._refusal_message = read_message(error)

    def note_fatal_refusal(self, machine: EngineHost, message: str, where: str) -> None:
        """Make the run unknown, because the crash that is about to be recorded is due to a limit of the simulator."""
        self.has_died_of_refusal = True
        if self._fatal is None and not machine.world.stopped:  # an earlier violation stands
            reason = f"{machine.name} stopped at a call that is not simulated: {message}.  The call is at {where}"
            self._fatal = Verdict(NO_REFUSAL, Status.UNKNOWN, reason)

    def note_unsupported(self, reason: str) -> None:
        """Leave the run undecided, because the simulator may have treated it wrongly."""
        self._fatal = self._fatal or Verdict(NO_REFUSAL, Status.UNKNOWN, reason)

    def doubt(self, verdict: Verdict) -> Verdict:
        """Make an invalid verdict unknown after a refusal.  The program then ran without a call that works in production."""
        if verdict.status is Status.INVALID and self._fatal is not None:
            return self._fatal
        if verdict.status is not Status.INVALID or self._refused is None or self.has_died_of_refusal:
            return verdict
        call, where = self._refused
        cause = f"{call} is not simulated, and the program went on without it at {where}"
        effect = f"That may be why {verdict.name} failed: {verdict.reason.rstrip('.')}"
        if self._refusal_message not in effect:
            effect += f".  The call raised: {self._refusal_message}"
        remedy = "If the program works without the call, name it in `tolerated_refusals`"
        return Verdict(NO_REFUSAL, Status.UNKNOWN, f"{cause}.  {effect}.  {remedy}")

    def check_refusals(self, verdicts: list[Verdict]) -> list[Verdict]:
        """Return the verdicts of a run after `doubt`.  If none has failed, add an unknown verdict for an escape or a fatal refusal."""
        if self._fatal is not None:
            return [self._fatal, *(verdict for verdict in verdicts if verdict.status is not Status.INVALID)]
        if any(verdict.status is Status.INVALID for verdict in verdicts):
            doubted = [self.doubt(verdict) for verdict in verdicts]
            return sorted(doubted, key=lambda verdict: verdict.name != NO_REFUSAL)  # some reports give only the first unknown verdict
        for handling, call, where in self.counts:
            if handling is Handling.ESCAPED:
                reason = f"the program caught the EscapeError of {call} at {where}, so it ran without that call"
                return [*verdicts, Verdict("NoEscape", Status.UNKNOWN, reason)]
        return verdicts

    def report(self, machine: EngineHost, error: BaseException, remark: str = "", *, record: Callable[[Crash], None] | None = None) -> None:
        """Record an exception as a crash of `machine`.  End the run with `SimulatorError` instead if the simulator's code is at fault.

        `record` takes the place of `World.crash`.
        """
        error = unwrap_group(error)
        if FOREIGN in vars(error):
            machine.world.drive.abort(error)
            return
        if self.is_closed and not isinstance(error, AssertionError):
            return
        self.reopen()
        crash = describe_crash(error, remark)
        if place := _find_simulator_bug(error):
            called = f", called from {crash.where}" if crash.where != place else ""
            cause = "this is a bug in Killpoint, or an argument that it does not check"
            problem = SimulatorError(f"Killpoint's own code raised {crash.error}: {crash.message} at {place}{called}: {cause}")
            machine.world.drive.abort(problem)
            return
        if (refusal := _find_refusal(error)) is not None:
            handling, call, where = vars(refusal)[REFUSAL_MARK]
            self.counts -= Counter([(handling, call, where)])  # the program did not go on without the call
            self.note_fatal_refusal(machine, _format_message(refusal), where)
        self.reporting = error
        self._on_report(error)
        try:
            if record is None:
                machine.world.crash(machine, *crash)
            else:
                record(crash)
        finally:
            self.reporting = None


def describe_crash(error: BaseException, remark: str = "") -> Crash:
    """Describe an exception, with a traceback that leaves out the frames of the simulator and trio."""
    with running.outside():  # the source lines are on the real disk
        every = traceback.extract_tb(error.__traceback__)
        frames = [frame for frame in every if is_program(frame.filename)] or every[-1:]
        lines = [*traceback.format_list(frames), *traceback.format_exception_only(error)]
    where = f"{frames[-1].filename}:{frames[-1].lineno} in {frames[-1].name}" if frames else "nowhere"
    message = _format_message(error)
    if remark:
        message = f"{message} ({remark})".lstrip()
    return Crash(type(error).__name__, message, where, tuple(line.rstrip() for line in lines), list_crash_frames(frames))


def read_message(error: BaseException) -> str:
    """Return the texts and numbers among an exception's arguments.  Unlike `str`, this runs none of the program's code."""
    arguments = vars(BaseException)["args"].__get__(error)
    return ", ".join(str(each) for each in arguments if type(each) is str or (type(each) is int and each.bit_length() <= 64))


def _format_message(error: BaseException) -> str:
    """Return an exception's message with any advice, even if `str` fails."""
    try:
        message = str(error)
    except Exception:  # noqa: BLE001  # `__str__` is user code
        return f"a {type(error).__name__} whose text cannot be made"
    if ADVICE in vars(error):
        return f"{message} ({vars(error)[ADVICE]})"
    return f"{message}: {_NO_ASYNCIO}" if message == "no running event loop" else message


def _find_refusal(error: BaseException) -> BaseException | None:
    """Return the refusal that an exception is, or that it was raised `from`."""
    seen: list[BaseException] = []
    link: BaseException | None = error
    while link is not None and not any(link is each for each in seen):
        if REFUSAL_MARK in vars(link):
            return link
        seen.append(link)
        link = link.__cause__
    return None


def _find_simulator_bug(error: BaseException) -> str:
    """Return `file:line in function` if the simulator's code failed by accident, and "" if it raised the exception for the program."""
    link = error.__traceback__
    while link is not None and link.tb_next is not None:
        link = link.tb_next
    if link is None or not is_simulator(link.tb_frame.f_code.co_filename):
        return ""
    code = link.tb_frame.f_code
    raised = is_raising(code, link.tb_lasti)
    forwarded = code.co_name in ("__getattr__", "__getitem__", "__delitem__", "__get__")  # these fail for the caller's name or key
    if type(error) is AssertionError or (isinstance(error, _ACCIDENTS) and not raised and not forwarded):
        return f"{code.co_filename}:{link.tb_lineno} in {code.co_name}"
    return ""
