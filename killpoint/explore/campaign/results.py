"""Store the results of a campaign in one SQLite file.

A schedule and its counts are stored in one transaction, so after a crash the campaign can resume with the missing schedules.
Several processes may write to one file.  Version 1 has these tables:

- `campaign`: one row with the scenario, mutant, budget, faults, and the digest of the scenario's code
- `nemesis`, `persistence`: one row with the value of that option, or no table if the option was not given
- `counts`: the merged `Tally` of each seed, as JSON
- `done`: the ranges of schedules that were run for each seed
- `failures`: the property, kind of evidence, reason, number of actions and schedule file of each failure
- `sources`: the file and digest of each module that produced the results (see `explore/support/sources.py`), absent in older files
- `suspected`: the doubt of each schedule that is suspected and not decided, or no table if there never was one.  The seed's `counts`
  repeat these doubts, so an earlier release does not call the file valid either
"""

import os
import sqlite3
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path
from types import TracebackType
from typing import Self

import msgspec

from ...report.campaigns.campaign import CampaignReport, FailureGroup
from ...report.campaigns.stats import Tally
from ...report.json_text import encode_json
from ...sim.base.doubts import Doubt, Severity
from ..storage.secret_check import mask_results
from ..support.sources import LocalSources, ModuleSource, edited_since, export_sources, import_sources
from .remote import Campaign, LoadedCode
from .suspicions import group_suspected
from .tasks import Finished, SentFailure

__all__ = ["Results", "ResultsError"]

APPLICATION, VERSION = 0x4B504331, 1  # "KPC1"

TABLES = """
CREATE TABLE campaign (scenario TEXT, mutant TEXT, budget TEXT, faults TEXT, code TEXT);
CREATE TABLE counts (seed INTEGER PRIMARY KEY, tally TEXT);
CREATE TABLE done (seed INTEGER, first INTEGER, schedules INTEGER, PRIMARY KEY (seed, first));
CREATE TABLE failures (
    seed INTEGER, number INTEGER, property TEXT, kind TEXT, reason TEXT, actions INTEGER, schedule TEXT, PRIMARY KEY (seed, number)
);
"""

SOURCES = "CREATE TABLE IF NOT EXISTS sources (module TEXT PRIMARY KEY, path TEXT, digest TEXT)"

_SUSPECTED = "CREATE TABLE IF NOT EXISTS suspected (seed INTEGER, number INTEGER, doubt TEXT, PRIMARY KEY (seed, number))"
_DROP_DECIDED = """
DELETE FROM suspected WHERE EXISTS (
    SELECT 1 FROM done WHERE done.seed = suspected.seed AND number >= first AND number < first + schedules
)
"""


class ResultsError(ValueError):
    """A results file cannot be read or written, or belongs to another campaign."""


class Results:
    """An open results database.  Use it as a context manager to close it."""

    def __init__(self, path: Path) -> None:
        """Open an existing results file.

        Raises:
            ResultsError: The file is missing, damaged, not a results file, or of an unsupported version.
        """
        if not path.is_file():
            raise ResultsError(f"there is no file {path}")
        self.path = path
        self._db = sqlite3.connect(path, timeout=60.0)
        try:
            self._check()
            row = self._db.execute("SELECT scenario, mutant, budget, faults, code FROM campaign").fetchone()
            tables = [name for (name,) in self._db.execute("SELECT name FROM sqlite_master")]
            self.nemesis: str | None = self._db.execute("SELECT names FROM nemesis").fetchone()[0] if "nemesis" in tables else None
            model = self._db.execute("SELECT model FROM persistence").fetchone()[0] if "persistence" in tables else None
            self.persistence: str | None = model
        except sqlite3.Error as error:
            self._db.close()
            raise ResultsError(f"{path} cannot be read as results of a campaign: {error}") from None
        except ResultsError:
            self._db.close()
            raise
        self.scenario, self.mutant, self.budget, self.faults, self.code = row

    def _check(self) -> None:
        """Raise `ResultsError` unless the file has Killpoint's application id and a supported version."""
        application, version = (self._db.execute(f"PRAGMA {name}").fetchone()[0] for name in ("application_id", "user_version"))
        if application != APPLICATION:
            raise ResultsError(f"{self.path} holds no results of a campaign: give a results file or a new file name")
        if version != VERSION:
            raise ResultsError(f"{self.path} has format version {version}, but this Killpoint reads version {VERSION}: upgrade Killpoint")

    @classmethod
    def of(cls, path: Path, campaign: Campaign, code: str) -> Results:
        """Open the results file of a campaign, and create it if necessary.  `code` is the digest of the scenario's code.

        Raises:
            ResultsError: The file belongs to another campaign or to other code, or cannot be created.
        """
        if not path.exists():
            _create_database(path, campaign, code)
        results = cls(path)
        for what in ("scenario", "mutant", "budget", "faults", "nemesis", "persistence"):
            found, wanted = getattr(results, what), getattr(campaign, what)
            if found != wanted:
                results.close()
                raise ResultsError(f"{path} has results with the {what} {found}, not {wanted}: name another file")
        if results.code != code:
            results.close()
            raise ResultsError(f"{path} has results of another version of {campaign.scenario}, whose code has changed: name another file")
        sources = results.sources()
        changed = LocalSources().first_difference(sources)
        if not sources and results.seeds():  # an older Killpoint wrote it, so modification times are the only evidence
            changed = edited_since(path.stat().st_mtime)
        if changed is not None:
            results.close()
            raise ResultsError(f"{path} has results of other code, since {changed} has changed: name another file")
        return results

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def close(self) -> None:
        """Close the database connection."""
        self._db.close()

    # -- writing ----------------------------------------------------------------------------------

    def add(self, seed: int, runs: Mapping[int, Finished], expected: Tally) -> None:
        """Store schedules by their numbers, in one transaction.  Those that are stored already are ignored.

        The details of each are its `LoadedCode`.  `expected` is the empty tally, with everything that the campaign should cover.

        Raises:
            ResultsError: They ran different code than earlier ones, or the file is not writable.  Earlier schedules are kept.
        """
        with self._write():
            numbers = [number for number in sorted(runs) if not self._has_schedule(seed, number)]
            if not numbers:
                return
            for _, places in groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]):
                (_, first), *others = places
                self._db.execute("INSERT INTO done VALUES (?, ?, ?)", (seed, first, 1 + len(others)))
            new = [runs[number] for number in numbers]
            for loaded in {id(run.details): run.details for run in new}.values():
                self._insert_sources(loaded)
            tally = self.tally(seed)
            for one in mask_results([expected, *(run.tally for run in new)]):
                tally.merge(one)
            self._store_tally(seed, tally)
            failures = mask_results([run.failure for run in new if run.failure is not None])
            rows = [(seed, one.number, one.property, one.kind, one.reason, one.actions, one.schedule) for one in failures]
            self._db.executemany("INSERT OR REPLACE INTO failures VALUES (?, ?, ?, ?, ?, ?, ?)", rows)

    def _has_schedule(self, seed: int, number: int) -> bool:
        query = "SELECT first + schedules FROM done WHERE seed = ? AND first <= ? ORDER BY first DESC LIMIT 1"
        return any(end > number for (end,) in self._db.execute(query, (seed, number)))

    def store_suspects(self, seed: int, doubts: Mapping[int, Doubt], cleared: Collection[int]) -> None:
        """Store the doubts of suspected schedules by their numbers, and remove the `cleared` ones.  Storing a schedule removes its doubt.

        Raises:
            ResultsError: The file is not writable.
        """
        # Unlike the summary of a search, the file is read by someone who has not seen the search end.
        voids = mask_results([msgspec.structs.replace(doubt, severity=Severity.UNKNOWN) for doubt in doubts.values()])
        rows = [(seed, number, encode_json(doubt).decode()) for number, doubt in zip(doubts, voids, strict=True)]
        with self._write():
            self._db.execute(_SUSPECTED)
            self._db.executemany("DELETE FROM suspected WHERE seed = ? AND number = ?", [(seed, number) for number in cleared])
            self._db.executemany("INSERT OR REPLACE INTO suspected VALUES (?, ?, ?)", rows)
            self._store_tally(seed, self.tally(seed))

    def _store_tally(self, seed: int, tally: Tally) -> None:
        if self._has_table("suspected"):
            self._db.execute(_DROP_DECIDED)
            rows = self._db.execute("SELECT doubt FROM suspected WHERE seed = ? ORDER BY number", (seed,))
            tally.given_doubts = [doubt for doubt in tally.given_doubts if doubt.code != "suspected"]
            tally.given_doubts += group_suspected(msgspec.json.decode(text, type=Doubt) for (text,) in rows)
        self._db.execute("INSERT OR REPLACE INTO counts VALUES (?, ?)", (seed, encode_json(tally).decode()))

    @contextmanager
    def _write(self) -> Iterator[None]:
        try:
            with self._db:
                self._db.execute("BEGIN IMMEDIATE")
                yield
        except sqlite3.Error as error:
            raise ResultsError(f"{self.path} cannot be written: {error}; fix that and repeat the command to resume") from None

    def _insert_sources(self, loaded: LoadedCode) -> None:
        """Record the code of a worker.  It differs from the earlier code if a file was edited while the campaign ran."""
        known = self.sources()
        changed = [name for name, source in loaded.sources.items() if known.get(name, source).digest != source.digest]
        if changed or loaded.code not in ("", self.code):
            what = changed[0] if changed else self.scenario
            raise ResultsError(f"{self.path} has results of other code, since {what} changed during the campaign: name another file")
        self._db.execute(SOURCES)
        if loaded.sources.keys() <= known.keys():
            return
        rows = [(name, source.path, source.digest) for name, source in export_sources(loaded.sources | known).items()]
        self._db.executemany("INSERT OR REPLACE INTO sources VALUES (?, ?, ?)", rows)

    # -- reading ----------------------------------------------------------------------------------

    def _has_table(self, name: str) -> bool:
        return bool(self._db.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (name,)).fetchall())

    def sources(self) -> dict[str, ModuleSource]:
        """Return the code that produced the results, by module name.  It is empty if the file does not record it."""
        if not self._has_table("sources"):
            return {}
        rows = self._db.execute("SELECT module, path, digest FROM sources")
        return import_sources({name: ModuleSource(path, digest) for name, path, digest in rows})

    def missing(self, seed: int, first: int, examples: int) -> Iterator[int]:
        """Yield the schedules from `first` to `examples - 1` that have not run yet."""
        done = self._db.execute("SELECT first, first + schedules FROM done WHERE seed = ? ORDER BY first", (seed,)).fetchall()
        for begin, end in [*done, (examples, examples)]:
            yield from range(first, min(begin, examples))
            first = max(first, end)

    def seeds(self) -> Mapping[int, int]:
        """Return the number of completed schedules for each seed."""
        return dict(self._db.execute("SELECT seed, SUM(schedules) FROM done GROUP BY seed ORDER BY seed"))

    def tally(self, seed: int | None = None) -> Tally:
        """Return the merged statistics of one seed, or of all seeds if `seed` is None."""
        total = Tally()
        for one, text in self._db.execute("SELECT seed, tally FROM counts ORDER BY seed"):
            if seed in (None, one):
                total.merge(msgspec.json.decode(text, type=Tally))
        return total

    def failures(self) -> Iterator[tuple[int, SentFailure]]:
        """Yield each failure with its seed, ordered by seed and number."""
        for seed, *fields in self._db.execute("SELECT * FROM failures ORDER BY seed, number"):
            yield seed, SentFailure(*fields)

    def report(self) -> CampaignReport:
        """Return the report of the whole campaign.  It does not depend on the order in which schedules arrived."""
        tally = self.tally()
        tally.virtual_seconds = round(tally.virtual_seconds, 3)
        first = {failed.property: failed.reason for _, failed in reversed([*self.failures()])}
        tally.reasons = dict(sorted({**tally.reasons, **first}.items()))
        return CampaignReport(
            self.scenario, self.mutant, self.budget, self.faults, self.seeds(), tally, self._groups(), self.nemesis, self.persistence
        )

    def _groups(self) -> tuple[FailureGroup, ...]:
        found: dict[tuple[str, str], list[tuple[int, SentFailure]]] = {}
        for seed, failed in self.failures():
            found.setdefault((failed.property, failed.kind), []).append((seed, failed))
        groups = []
        for (name, kind), members in found.items():
            seed, shortest = min(members, key=lambda member: member[1].actions)
            seeds = len({seed for seed, _ in members})
            groups.append(FailureGroup(name, kind, len(members), seeds, shortest.reason, shortest.actions, seed, shortest.number))
        return tuple(sorted(groups, key=lambda group: -group.times))


def _create_database(path: Path, campaign: Campaign, code: str) -> None:
    """Create an empty results database under a temporary name, and rename it to `path`."""
    draft = path.with_name(f".{path.name}.{os.getpid()}.tmp")
    try:
        draft.unlink(missing_ok=True)
        base = sqlite3.connect(draft)
        base.executescript(f"PRAGMA application_id = {APPLICATION}; PRAGMA user_version = {VERSION}; BEGIN; {TABLES} COMMIT;")
        with base:
            row = campaign.scenario, campaign.mutant, campaign.budget, campaign.faults, code
            base.execute("INSERT INTO campaign VALUES (?, ?, ?, ?, ?)", row)
            if campaign.nemesis is not None:
                base.execute("CREATE TABLE nemesis AS SELECT ? AS names", (campaign.nemesis,))
            if campaign.persistence is not None:
                base.execute("CREATE TABLE persistence AS SELECT ? AS model", (campaign.persistence,))
        base.close()
        draft.replace(path)
    except (OSError, sqlite3.Error) as error:
        raise ResultsError(f"{path} cannot be written: {error}") from None
