"""The work of one worker process: load the scenario with some edits, replay schedules, and search.

Each version of the code gets a new interpreter, so that no module, cache or calibration of another version is left in it.
"""

import os
import time
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path

import msgspec

from ...properties.verdict import Status
from ...report.campaigns.stats import Tally
from ...sim import codec
from ...sim.base.user_errors import AuthorError
from ...sim.processes import Mark, apply_edits, take_marks
from ...sim.record import Record, Severity
from ...sim.scenario import Scenario, ScenarioError
from ...sim.session import run
from ..campaign.check_timeout import limit_checks, make_check_timer
from ..campaign.coverage import make_empty_tally
from ..campaign.loop import search
from ..campaign.remote import Campaign, LoadedCode
from ..catalog import find_scenario, with_faults, with_persistence
from ..storage.schedule_files import encode_run
from ..storage.secret_check import find_needed_secret
from ..support.sources import LoadedSources
from .serial import run_serially

__all__ = ["Job", "Limit", "Run"]

_ASSERTIONS = ("crash:AssertionError", "crash:Failed")
"""The kinds of evidence for `assert` and `pytest.fail`, which check results although they count as crashes."""


class Run(msgspec.Struct, frozen=True):
    """The facts about one run that decide whether it needed a safeguard, and whether it noticed a removal.

    Attributes:
        number: The number of the schedule.
        schedule: The schedule, as the text of its file.
        failure: The violation, or "".
        violated: The name of the property that failed, or "".
        doubts: The codes of its doubts, and `unknown: NAME` for each undecided property.
        succeeded: The operations that had a successful call.
        restarted: The hosts that were killed or started again.
        unpowered: The hosts that lost power.
        overlaps: The number of client calls that began during another one.
        tally: Its counts, if a search has made the run.
        has_wrong_result: Whether a check of results failed, as opposed to a crash or a lack of progress.
        has_secret: Whether `schedule` holds a secret.
    """

    number: int
    schedule: str
    digest: str
    failure: str
    violated: str
    doubts: list[str]
    marks: list[Mark]
    succeeded: list[str]
    restarted: list[str]
    unpowered: list[str]
    overlaps: int
    tally: Tally | None
    has_wrong_result: bool = False
    has_secret: bool = False


@dataclass(frozen=True)
class Limit:
    """The end of a series of runs: after `seconds` of the worker's CPU time, but not before `fewest` runs."""

    seconds: float = float("inf")
    fewest: int = 0

    def start(self) -> Callable[[], bool]:
        """Return a function to call before each run.  It returns True when the series is over."""
        began, runs = time.process_time(), -1

        def is_over() -> bool:
            nonlocal runs
            runs += 1
            return runs >= self.fewest and time.process_time() - began >= self.seconds

        return is_over


@dataclass(frozen=True)
class Job:
    """A series of runs, which ends early at a failure or a new doubt.

    Attributes:
        files: The edits for `apply_edits`, or None to run the program as any other command does.
        replays: The earlier runs to repeat.
        numbers: The schedules to draw after the replays.  All ranges share one limit.
        known_doubts: The doubts that do not end the job, or None for all.
        is_serial: Whether the replays make their calls one at a time, without faults.
    """

    campaign: Campaign
    files: list[tuple[str, str, str]] | None
    replays: tuple[Run, ...] = ()
    numbers: tuple[range, ...] = ()
    limit: Limit = Limit()
    known_doubts: frozenset[str] | None = None
    is_serial: bool = False

    def execute(self, edits_path: Path, parent: Connection) -> None:
        """Send a `Run` for each run, and then None.  A `LoadedCode` comes first, and again when more is loaded.

        Raises:
            AuthorError: The scenario cannot run with this code.
        """
        # pytest would load its own cached bytecode for the test's file.
        os.environ["PYTEST_ADDOPTS"] = f"{os.environ.get('PYTEST_ADDOPTS', '')} --assert=plain"
        if self.files is not None:
            apply_edits(self.files, edits_path)
        campaign, loaded = self.campaign, LoadedSources()
        scenario = with_persistence(with_faults(find_scenario(campaign.scenario), campaign.faults), campaign.persistence)
        code = scenario.mutant(campaign.mutant)._kp_private_hooks().digest_shared_code()
        known = loaded.update()
        parent.send(LoadedCode(known, code))

        def report(each: Run | None) -> None:
            nonlocal known
            sources = loaded.update()
            if sources != known:  # before the run, which the parent keeps even if it is then interrupted
                known = sources
                parent.send(LoadedCode(sources, code))
            parent.send(each)

        try:
            with limit_checks(make_check_timer(lambda _line: None, campaign.judging)):
                for each in self._replay(scenario):
                    report(each)
                    if self.is_decisive(each):
                        break
                else:
                    self._search(scenario, report)
        except ScenarioError as error:
            raise AuthorError(str(error)) from error  # its message then reaches the parent in full
        report(None)

    def is_decisive(self, each: Run) -> bool:
        """Return True if a run has a failure or a new doubt."""
        has_new_doubt = self.known_doubts is not None and not self.known_doubts.issuperset(each.doubts)
        return bool(each.failure) or has_new_doubt

    def _replay(self, scenario: type[Scenario]) -> Iterator[Run]:
        is_over = self.limit.start()
        for earlier in self.replays:
            if is_over():
                return
            schedule = codec.decode(earlier.schedule.encode(), f"schedule {earlier.number}", scenario).schedule
            record = run_serially(schedule, scenario) if self.is_serial else run(schedule, scenario)
            yield _summarize(earlier.number, record, scenario, None)

    def _search(self, scenario: type[Scenario], report: Callable[[Run], None]) -> None:
        if not self.numbers:
            return
        campaign, is_over, is_decided = self.campaign, self.limit.start(), False
        empty = make_empty_tally(scenario, campaign.mutant, campaign.nemesis)

        def send(number: int, record: Record) -> None:
            nonlocal is_decided
            each = _summarize(number, record, scenario, deepcopy(empty))
            is_decided = self.is_decisive(each)
            report(each)

        for numbers in self.numbers:
            search(
                scenario,
                seed=campaign.seed,
                first=numbers.start,
                examples=numbers.stop,
                mutant=campaign.mutant,
                budget=campaign.budget,
                nemesis=campaign.nemesis,
                reference=campaign.scenario,
                each=send,
                stop=lambda: is_decided or is_over(),
            )


def _summarize(number: int, record: Record, scenario: type[Scenario], tally: Tally | None) -> Run:
    marks, record = take_marks(record)
    if tally is not None:
        tally.add(record)
    strikes = [strike for strike in record.strikes if strike.struck]
    unpowered = {host for strike in strikes if strike.fault == "power-loss" or strike.losses for host in strike.hosts}
    killed = {host for strike in strikes if strike.fault == "kill" for host in strike.hosts}
    incarnations = {mark.host: mark.incarnation for mark in marks}
    started_again = {mark.host for mark in marks if mark.incarnation != incarnations[mark.host]}
    doubts = [doubt.code for doubt in record.doubts if doubt.severity is not Severity.NOTE]
    doubts += [f"unknown: {verdict.name}" for verdict in record.verdicts if verdict.status is Status.UNKNOWN]
    failure = record.failure
    return Run(
        number=number,
        schedule=encode_run(record, scenario),
        digest=record.digest,
        failure="" if failure is None else f"{failure.name} fails: {failure.reason}",
        violated="" if failure is None else failure.name,
        doubts=doubts,
        marks=marks,
        succeeded=sorted({operation.function for operation in record.history.client_calls if operation.ok}),
        restarted=sorted(unpowered | killed | started_again),
        unpowered=sorted(unpowered),
        overlaps=_count_overlaps(record),
        tally=tally,
        has_secret=bool(find_needed_secret(record.schedule)),
        has_wrong_result=_has_wrong_result(record),
    )


def _has_wrong_result(record: Record) -> bool:
    failure = record.failure
    if failure is None:
        return False
    if failure.evidence is not None and failure.evidence.kind in _ASSERTIONS:
        return True
    return failure.name not in ("NoCrash", "NoHang", "Progress", "Available")


def _count_overlaps(record: Record) -> int:
    overlaps, busy_until = 0, float("-inf")
    for operation in record.history.client_calls:
        overlaps += operation.invoked < busy_until
        if operation.completed is not None:
            busy_until = max(busy_until, operation.completed)
    return overlaps
