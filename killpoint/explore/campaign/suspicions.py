"""Keep the suspicions of a search, so that a failure that it has seen is never lost.

A suspected schedule (`sim/recovery/allowance.py`) is saved before it is confirmed, and its file is removed once it is decided.  Each
suspicion that is still open at the end of the search becomes a doubt.

The time only decides when a confirmation is given up.  That defers the schedule or makes the search `unknown`, and proves nothing.
The first suspect of a timed search continues instead, while the search's clock stands still.  It would get that time at the end anyway.
Later ones are deferred, or they could multiply the length of a search.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from hashlib import sha256
from math import inf
from mmap import mmap
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from ...properties._secrets.masking import mask
from ...properties._support.atomic_write import write_atomically
from ...properties.verdict import Verdict
from ...report.commands import format_replay
from ...report.formatting import clean, format_count
from ...sim import codec
from ...sim.base.doubts import Doubt, Severity
from ...sim.record import LogLine
from ...sim.recovery import Suspicion, confirm_suspicions, grant_allowance, report_suspicion
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ..storage.schedule_files import UNSHRUNK, sanitize_name
from ..storage.unfinished_runs import detach_unfinished, encode_unfinished
from ..support.limits import has_cut_check
from ..support.shortening import Shortener
from ..support.time_limits import TimeLimit

__all__ = ["Suspect", "Suspicions", "group_suspected"]

QUIET = 3.0
"""The real seconds of a confirmation after which the user learns of it.  A shorter silence does not look like a hang."""

FIRST_TURN, LAST_TURN = 10.0, 120.0
"""The seconds of a confirmation before its schedule is deferred, and of all second attempts in a search with a time limit.

The first keeps one stall from taking most of a search.  The second is twice the search's limit, because giving up makes it `unknown`.
"""

_MOST_DEFERRED = 3
"""The suspects that one process defers in a search with a count.  No time limit ends the waste there, if most schedules stall."""

_NOTE = "suspected"
"""The key of the note in a file that names the property.  It is stored."""


class Suspect(NamedTuple):
    """A suspected schedule.  A worker can send it to its parent.

    Attributes:
        content: The content of its file, or "" if there is a `problem` with saving it.
        has_failed: Whether a worker has proved the violation, which the parent has yet to repeat.
        is_given_up: Whether its last turn has ended too.
        is_unrepeated: Whether the parent has tried to repeat the failure, in vain.
    """

    number: int
    check: str
    sign: str
    setting: str = ""
    content: str = ""
    problem: str = ""
    has_failed: bool = False
    is_given_up: bool = False
    is_unrepeated: bool = False


def group_suspected(doubts: Iterable[Doubt]) -> list[Doubt]:
    """Return the first doubt of each suspected property, with the number of its other schedules."""
    by_check: dict[str, list[Doubt]] = {}
    for doubt in doubts:
        by_check.setdefault(doubt.subject, []).append(doubt)
    grouped = []
    for first, *others in by_check.values():
        further = f"  It is suspected in {format_count(len(others), 'other schedule')} too." if others else ""
        grouped.append(replace(first, message=first.message + further))
    return grouped


class Suspicions:
    """The suspects of one search in one process.

    Args:
        scenario: The scenario class.
        reference: The name by which a file finds the scenario.
        folder: The search's folder for failures.
        owner: Distinguishes the search from others of the scenario.  It includes the seed.
        tell: Prints a line.
        limit: The search's time limit.  It is infinite in a search with a count.
        command: Returns the command that replays a file.
    """

    extended: int | None = None
    """The number of the suspect that has had its last turn early."""

    def __init__(
        self,
        scenario: type[Scenario],
        reference: str,
        folder: Path,
        owner: str,
        tell: Callable[[str], None],
        *,
        limit: TimeLimit,
        command: Callable[[Path], str] = format_replay,
    ) -> None:
        self._scenario = scenario
        self._reference = reference
        self._folder = folder / "suspected"
        # A file name has at most 255 bytes.  Six digits distinguish the tests of one scenario.
        self._prefix = f"{sanitize_name(scenario.label())[:60] or 'schedule'}-{sha256(ascii(owner).encode()).hexdigest()[:6]}"
        self._tell = tell
        self._is_timed = limit.seconds < inf
        self.shortener = Shortener(limit, lambda: self._current is not None)
        self._command = command
        self._new_folders = [each for each in (self._folder, folder) if not os.path.lexists(each)]
        self._earlier = self._list_files()
        """The files that an earlier search with this seed has left, by number and time of writing."""
        self._number = self._deferrals = 0
        self._current: Suspect | None = None
        self._latest: Suspect | None = None
        self._probed = ""
        self._seconds = inf
        self._last_turns: TimeLimit | None = None
        self._turn: TimeLimit | None = None
        """The limit of the current confirmation."""
        self._was_told = mmap(-1, 1)
        """A flag that forked workers share."""
        self.open: dict[int, Suspect] = {}
        """The suspects that wait for another turn, by number."""
        self.show_progress: Callable[[], None] = lambda: None
        """Called now and then during a run, so that a long one does not silence the search."""
        self.failed: set[int] = set()
        """The numbers that have failed in a worker.  Their confirmation has no limit, because it is known to end."""
        self.on_extension: Callable[[], None] = lambda: None
        self._may_extend = self._is_last = False
        self._extension = ExitStack()
        self._kept: dict[int, Path] = {}
        """The files of the workers' failures, once the search has ended."""

    # -- during a run -----------------------------------------------------------------------------

    @contextmanager
    def watch(self, number: int, *, is_last: bool = False, may_extend: bool = False) -> Iterator[None]:
        """Give the runs of a schedule their allowance and their part of the time.  With `may_extend`, it can be the first suspect.

        An exception leaves its suspicion open, and any other end decides it.
        """
        is_known = number in self.failed
        self._number, self._turn, self._is_last = number, None, is_last
        self._current = self._latest = None
        self._probed = ""
        self._seconds = inf if is_known else self._choose_limit(is_last=is_last)
        self._may_extend = may_extend and self._is_timed and not is_last and self.extended is None
        if self._may_extend and number in self.open:  # a worker has had its first turn
            self._begin_extension()
        is_limited = self._is_timed and not self._is_last and not is_known
        try:
            with self._extension, grant_allowance(enabled=is_limited, overseer=self), self.shortener.draw(number):
                yield
        except BaseException as error:
            undecided = self._current or self.open.get(number)
            if undecided is not None:
                self._deferrals += 1
                is_given_up = self._is_last and self._turn is not None and self._turn.is_reached()
                self.open[number] = undecided._replace(is_given_up=is_given_up)
                detach_unfinished(error)  # one file is enough
            raise
        if self._latest is not None and has_cut_check():  # the search drops this run
            self.open[number] = self._save(self._latest)
            return
        self.clear(number)

    def may_extend(self, number: int) -> bool:
        """Return True if a deferred schedule is the first suspect of a timed search."""
        return self._is_timed and self.extended is None and number in self.open

    def extend(self) -> bool:
        """Return True if the running confirmation is the search's first to need more time, and give it that."""
        if not self._may_extend or self._current is None:
            return False
        self._begin_extension()
        self._turn = self.shortener.limit.start_another(self._seconds)
        return True

    def _begin_extension(self) -> None:
        self.extended, self._seconds = self._number, LAST_TURN
        self._may_extend, self._is_last = False, True
        self._extension.enter_context(self.shortener.limit.pause())
        self.on_extension()

    @contextmanager
    def hold(self, number: int, failure: Verdict, schedule: Schedule, logs: Sequence[LogLine]) -> Iterator[None]:
        """Keep a failure in a file while the block repeats its run, without a time limit."""
        self.failed.add(number)
        with self.watch(number), confirm_suspicions():
            report_suspicion(Suspicion(failure.name, failure.reason, schedule, logs, setting=""))
            yield

    def clear(self, number: int) -> None:
        """Forget a schedule that has been decided."""
        self.failed.discard(number)
        if self.open.pop(number, None) or number in self._earlier:
            self._remove(number)

    def _choose_limit(self, *, is_last: bool) -> float:
        if self._is_timed and is_last:
            self._last_turns = self._last_turns or self.shortener.limit.start_another(LAST_TURN)
            return self._last_turns.left
        if self._is_timed:
            return FIRST_TURN
        return inf if is_last or self._deferrals >= _MOST_DEFERRED else FIRST_TURN

    def note(self, suspicion: Suspicion | None) -> None:
        """Save the schedule that is being confirmed, or remove it once that is over."""
        number = self._number
        if suspicion is None:
            self._current = None
            if number not in self.open:
                self._remove(number)
            return
        if self._current is None:
            self._turn = self.shortener.limit.start_another(self._seconds)
        schedule = suspicion.schedule.replace(scenario=self._reference)
        run = encode_unfinished(self._scenario, schedule, suspicion.logs, {_NOTE: suspicion.check})
        self._current = self._latest = self._save(
            Suspect(number, suspicion.check, mask(suspicion.sign), suspicion.setting, run.content, run.problem)
        )

    def note_probe(self, operation: str) -> None:
        """Keep the name of the operation that is being probed."""
        self._probed = operation

    def describe_probing(self) -> str:
        """Return a clause for a progress line, such as `, probing get for NoHang`, or "" unless a suspect is being probed."""
        if self._current is None or not self._probed:
            return ""
        return f", probing {clean(self._probed, 60)} for {clean(self._current.check, 60)}"

    def is_overdue(self) -> bool:
        """Return True if the confirmation has used up its time.  Announce the first one that takes long."""
        self.show_progress()
        if self._current is None or self._turn is None:
            return False
        if not self._was_told[0] and self._turn.wall_seconds >= QUIET:
            self._was_told[0] = True
            self._tell(clean(f"Confirming suspected failures of {self._current.check}, which takes longer.", 1500))
        return self._turn.is_reached()

    # -- at the end -------------------------------------------------------------------------------

    def hand_over(self, numbers: Iterable[int]) -> list[Suspect]:
        """Return the suspects among a worker's schedules for its parent, and forget them here."""
        return [self.open.pop(number) for number in numbers if number in self.open]

    def adopt(self, suspects: Iterable[Suspect]) -> None:
        """Keep the suspects of a worker, which may be on another machine."""
        for suspect in suspects:
            self.open[suspect.number] = self._save(suspect)
            if suspect.has_failed:
                self.failed.add(suspect.number)

    def adopt_files(self) -> None:
        """Keep the suspects of the workers that were killed before they could answer."""
        self.open |= self._read_new_files()

    def _read_new_files(self) -> dict[int, Suspect]:
        suspects = {}
        for number, written in self._list_files().items():
            if number not in self.open and written != self._earlier.get(number):
                with suppress(OSError, codec.ScheduleError):
                    path = self._locate(number)
                    check = codec.decode(path.read_bytes(), str(path), strange=True).made_by.get(_NOTE, "a property")
                    suspects[number] = Suspect(number, check, "its worker was stopped during the confirmation")
        return suspects

    def list_doubts(self, *, is_interrupted: bool) -> dict[int, Doubt]:
        """Return the doubt that each suspect would give if the search ended now, including those that workers are still confirming."""
        suspects = self._read_new_files() | self.open
        return {number: self._make_doubt(suspect, is_interrupted=is_interrupted) for number, suspect in suspects.items()}

    def sort_last_turns(self, numbers: Iterable[int]) -> list[int]:
        """Return the deferred numbers that are owed a last turn: the failures, the suspects, and then the other costly schedules."""
        owed = [number for number in numbers if number not in self.open or not self.open[number].is_given_up]
        return sorted(owed, key=lambda number: (number not in self.failed, number not in self.open, number))

    def close(self, *, has_failed: bool = False, is_interrupted: bool = False) -> list[Doubt]:
        """Return a doubt for each suspected property, and remove the search's other files.  A failure makes all of them obsolete."""
        if has_failed:
            self.open.clear()
        for number in self._list_files().keys() - self.open.keys() - self._earlier.keys():
            self._remove(number)
        for number in self.failed & self.open.keys() - self._kept.keys():
            self._keep_failure(number)
        suspects = sorted(self.open.values(), key=lambda each: (not each.has_failed, not each.is_given_up, each.number))
        return group_suspected(self._make_doubt(suspect, is_interrupted=is_interrupted) for suspect in suspects)

    def _make_doubt(self, suspect: Suspect, *, is_interrupted: bool) -> Doubt:
        if suspect.is_unrepeated:
            severity, ending = Severity.UNKNOWN, "A repetition in the search's own process did not confirm that"
        elif is_interrupted:
            severity, ending = Severity.UNKNOWN, "The search was interrupted before it had decided whether"
        elif suspect.is_given_up:
            severity, ending = Severity.UNKNOWN, f"{LAST_TURN:g} s were not enough to decide whether"
        else:
            severity = Severity.UNKNOWN if suspect.has_failed else Severity.WARNING
            ending = "The time limit ended the search before it had decided whether"
        remedy = self._describe_file(suspect) if suspect.problem else "Its replay decides that."
        if suspect.setting:
            remedy += f"  A lower `{suspect.setting}` needs less time."
        replay = "" if suspect.problem else self._command(self._locate(suspect.number))
        return Doubt("suspected", severity, f"{ending} {self._describe(suspect)}", remedy, suspect.check, replay)

    def _describe(self, suspect: Suspect) -> str:
        return f"{suspect.check} fails in schedule {suspect.number}: {suspect.sign.rstrip('.')}."

    def _describe_file(self, suspect: Suspect) -> str:
        if suspect.problem:
            return f"The schedule is not saved: {suspect.problem}.  A search with the same seed and a number of examples decides it."
        return f"The schedule is saved as {self._locate(suspect.number)}"

    # -- files ------------------------------------------------------------------------------------

    def _locate(self, number: int) -> Path:
        return self._kept.get(number) or self._folder / f"{self._prefix}-{number}.json"

    def _keep_failure(self, number: int) -> None:
        """Move a worker's failure to the others, so that the next search replays and shrinks it."""
        if self.open[number].has_failed:
            with suppress(OSError):  # it has no file, or stays where it is
                self._kept[number] = self._locate(number).replace(self._folder.parent / f"{self._prefix}-{number}{UNSHRUNK}")

    def _list_files(self) -> dict[int, int]:
        files = {}
        for path in self._folder.glob(f"{self._prefix}-*.json"):
            with suppress(OSError, ValueError):  # a worker has just removed it, or the user has named it
                files[int(path.stem.removeprefix(f"{self._prefix}-"))] = path.stat().st_mtime_ns
        return files

    def _save(self, suspect: Suspect) -> Suspect:
        if suspect.problem:
            return suspect
        for _ in range(2):  # another process may remove the empty folder meanwhile
            try:
                write_atomically(self._locate(suspect.number), [suspect.content.encode()], sync=False)
            except OSError as error:
                problem = f"{self._folder} cannot be written: {error.strerror}"
            else:
                return suspect
        return suspect._replace(problem=problem)

    def _remove(self, number: int) -> None:
        with suppress(OSError):  # the folders stay unless they are empty
            self._locate(number).unlink(missing_ok=True)
            for folder in self._new_folders:
                folder.rmdir()
