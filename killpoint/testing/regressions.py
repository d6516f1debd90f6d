"""Replay the schedules that a test runs before it explores: the corpus, its saved failures, and the example database."""

from __future__ import annotations

import unittest
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from hypothesis import Phase

from ..explore.campaign.regressions import applies_under
from ..explore.catalog import refers_to
from ..explore.finding import UNSHRUNK, save
from ..explore.stale import stale_warning
from ..sim import codec
from ..sim.fs.models import EXT4
from ..sim.session import run
from .config import Config
from .errors import PropertyFailedError
from .reports import report_run, report_steps, shrink_and_report
from .stateful import STEPS, StepsFailure, replay_steps

if TYPE_CHECKING:
    from .machine import BaseMachine

__all__ = ["Regressions"]

__tracebackhide__ = True  # pytest shows the user's frames only


class Regressions:
    """The saved schedules of one test.  Each replaying method returns the exception of the first that fails, or None."""

    def __init__(self, kind: type[BaseMachine], config: Config) -> None:
        self._kind = kind
        self._config = config
        self._options = config.options
        self._key = f"{codec.FORMAT} {kind.__module__} {config.name} {kind.scenario.label()} {kind.mutant} {kind.budget}".encode()
        self._key += b" ext4" if kind.scenario.persistence == EXT4 else b""
        self.replayed = 0

    def replay_file(self, path: Path) -> BaseException | None:
        """Replay the file given to `--killpoint-replay`.

        Raises:
            ScheduleError: it is not a schedule of this scenario and mutant.
            SkipTest: it passes, but can no longer test what it was saved for.
        """
        kind, schedule = self._kind, codec.header(path)
        # The file may have been saved in another checkout, so only the class name of its reference counts.
        same_class = ":" in schedule.scenario and schedule.scenario.rpartition(":")[2] == kind.scenario.__qualname__
        if not (schedule.scenario in (kind.reference, kind.scenario.label()) or same_class) or schedule.mutant != kind.mutant:
            wanted = f"{kind.scenario.label()} with {kind.mutant}" if kind.mutant else kind.scenario.label()
            raise codec.ScheduleError(f"{path} is not a schedule of {wanted}, which {self._config.name} explores")
        failed = self._replay(path, "Replayed")
        if failed is None and "stale" in self._options.notes:
            raise unittest.SkipTest(self._options.notes["stale"])
        return failed

    def replay_known(self) -> BaseException | None:
        """Replay the corpus, then the failures in the folder, then those in the example database.

        Raises:
            ScheduleError: a file of the corpus is not a schedule.  Skipping it would silently lose a regression test.
        """
        config, corpus = self._config, self._options.corpus
        if corpus is not None and config.has_phase(Phase.explicit):
            for path in sorted(corpus.glob("*.json")):
                if self._belongs(path) and (failed := self._replay(path, "A schedule of the regression corpus")) is not None:
                    return failed
        if not config.has_phase(Phase.reuse):
            return None
        owners = (config.name, self._kind.scenario.label())
        for path in sorted({path for owner in owners for path in self._options.folder.glob(f"{owner}-*.json")}):
            with suppress(codec.ScheduleError):  # it is of an earlier form of the scenario, or not a schedule at all
                header = codec.header(path)
                meant = self._belongs(path) and self._kind.budget in (None, header.budget) and applies_under(header, self._kind.scenario)
                if meant and (failed := self._replay_saved(path)) is not None:
                    return failed
        return self._replay_database()

    def remember(self, failed: PropertyFailedError) -> None:
        """Store a shrunk schedule in Hypothesis's example database, which a team may share."""
        if self._config.database is not None:
            self._config.database.save(self._key, failed.path.read_bytes())

    def _belongs(self, path: Path) -> bool:
        """Return True if a file names this very scenario and mutant.  Two test files may have scenarios of the same name."""
        kind, schedule = self._kind, codec.header(path)
        return schedule.mutant == kind.mutant and (schedule.scenario == kind.reference or refers_to(schedule.scenario, kind.scenario, path))

    def _replay(self, path: Path, heading: str) -> BaseException | None:
        kind, config = self._kind, self._config
        filed = codec.read(path, kind.scenario)
        self.replayed += 1
        self._options.notes["summary"] = f"replayed {path}"
        stale = None
        if STEPS in filed.made_by and kind.is_stateful():
            outcome = replay_steps(kind, config, filed.made_by[STEPS])
            if isinstance(outcome, StepsFailure):
                return report_steps(kind, config, outcome, path=path)
            if outcome is not None and filed.failure is None:  # a rule or invariant failed, which the schedule alone cannot show
                stale = f"its steps cannot be repeated, because {outcome}, so it no longer tests anything."
        record = run(filed.schedule, kind.scenario)
        if record.failure is None:
            stale = stale or stale_warning(filed, record, kind.scenario)
            if stale is not None:
                self._options.add_note("stale", f"{path}: {stale}")
            return None
        if filed.failure is not None and (filed.failure.property, filed.failure.kind) != record.failure.signature:
            heading += f" (it failed differently when it was saved: {filed.failure.property})"
        return report_run(kind, config, record, path, heading)

    def _replay_saved(self, path: Path) -> BaseException | None:
        """Replay a saved failure.  If its shrinking was interrupted and it still fails, shrink it now."""
        if not path.name.endswith(UNSHRUNK):
            return self._replay(path, "Has failed before")
        record = run(codec.read(path, self._kind.scenario).schedule, self._kind.scenario)
        self.replayed += 1
        if record.failure is None:
            return None
        self._options.notes["summary"] = f"replayed {path}"
        failed = shrink_and_report(self._kind, self._config, record)
        path.unlink(missing_ok=True)
        return failed

    def _replay_database(self) -> PropertyFailedError | None:
        """Replay the stored schedules.  As in Hypothesis, an entry is deleted once it passes."""
        kind, config, database = self._kind, self._config, self._config.database
        if database is None or not config.reuses_database:
            return None
        for entry in sorted(database.fetch(self._key)):
            with suppress(codec.ScheduleError):
                schedule = codec.decode(entry, "the example database", kind.scenario).schedule
                record = run(schedule.replace(scenario=kind.reference), kind.scenario)
                self.replayed += 1
                if record.failure is not None:
                    path = save(record, kind.scenario, self._options.folder, config.name)
                    return report_run(kind, config, record, path, "Found in Hypothesis's example database")
            database.delete(self._key, entry)
        return None
