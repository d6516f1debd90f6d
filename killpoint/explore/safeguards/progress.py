"""Keep the results of `killpoint safeguards`, so that the same command resumes after an interruption."""

from pathlib import Path
from stat import S_ISREG
from typing import Self

import msgspec

from ...properties._support.atomic_write import write_atomically
from ...report.formatting import clean
from ...report.json_text import encode_json
from ...report.safeguards import Report, Result
from ..campaign.remote import LoadedCode
from ..campaign.results import ResultsError
from ..storage.secret_check import mask_results
from ..support.sources import LocalSources, ModuleSource, export_sources, import_sources
from .jobs import Run

__all__ = ["Progress"]

_FORMAT = "killpoint.safeguards/1"
_MOST_BYTES = 2**30


class Progress(msgspec.Struct):
    """The finished work of a command.

    Attributes:
        options: The digest of the search's options.
        code: The digest of the program, the scenario and Killpoint.
        report: The report of the last command.  Only a `--results` file has it.
        runs: The runs of the passing search.
        is_searched: Whether that search is complete.
        results: The result of each removal, by the position of its safeguard.
        notes: The notes on that search.
        sources: The modules and files that the runs have loaded.
    """

    format: str
    options: str
    code: str
    report: Report | None = None
    runs: list[Run] = []
    is_searched: bool = False
    results: dict[int, Result] = {}
    notes: list[str] = []
    sources: dict[str, ModuleSource] = {}

    @classmethod
    def load(cls, path: Path, options: str, code: str, *, may_discard: bool) -> Self:
        """Return the stored progress, which is empty if the file is missing.

        Raises:
            ResultsError: The file is damaged, or is for other options or code.  With `may_discard`, the progress is empty instead.
        """
        empty = cls(_FORMAT, options, code)
        try:
            return empty._read(path)
        except ResultsError:
            if not may_discard:
                raise
        return empty

    def _read(self, path: Path) -> Self:
        try:
            stored = msgspec.json.decode(_read_bytes(path), type=type(self))
        except FileNotFoundError:
            return self
        except OSError as error:
            raise ResultsError(f"{path} cannot be read: {error.strerror}; name another file") from None
        except MemoryError:
            raise ResultsError(f"{path} does not fit into memory: name another file") from None
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            raise ResultsError(f"{path} holds no results of `killpoint safeguards`: name another file") from None
        if stored.format != _FORMAT:
            raise ResultsError(f"{path} has the format {clean(stored.format, 60)}, but this Killpoint writes {_FORMAT}: name another file")
        if stored.report is not None and stored.report.failure is not None:  # it has no removals, and the user was asked for a fix
            return self
        if stored.code != self.code:
            raise ResultsError(f"{path} has results of other code, since the program or Killpoint has changed: name another file")
        stored.sources = import_sources(stored.sources)
        if (changed := LocalSources().first_difference(stored.sources)) is not None:
            raise ResultsError(f"{path} has results of other code, since {clean(changed, 300)} has changed: name another file")
        if stored.options != self.options:
            raise ResultsError(f"{path} has results of another scenario or other options: name another file")
        return stored

    def add_sources(self, loaded: LoadedCode) -> None:
        """Record the code of a job.  The first digest of each file stays, so that an edit during the command outdates the results."""
        self.sources = loaded.sources | self.sources

    def save(self, path: Path) -> None:
        """Write the file atomically.  If a schedule holds a secret, no runs are stored, and a resumed command repeats the search.

        Raises:
            ResultsError: The file cannot be written.
        """
        stored = msgspec.structs.replace(self, sources=export_sources(self.sources))
        if any(each.has_secret for each in self.runs):
            stored.runs, stored.is_searched = [], False
        tallies = mask_results([each.tally for each in stored.runs])
        stored.runs = [msgspec.structs.replace(each, tally=tally) for each, tally in zip(stored.runs, tallies, strict=True)]
        stored.report, stored.results, stored.notes = mask_results((self.report, self.results, self.notes))
        try:
            write_atomically(path, [encode_json(stored)])
        except OSError as error:
            raise ResultsError(f"{path} cannot be written: {error.strerror}; fix that and repeat the command") from None


def _read_bytes(path: Path) -> bytes:
    status = path.stat()
    if not S_ISREG(status.st_mode):  # a pipe or a device may never end
        raise ResultsError(f"{path} is not a regular file: name another file")
    if status.st_size > _MOST_BYTES:
        raise ResultsError(f"{path} has over 1 GiB, which is too much for results of `killpoint safeguards`: name another file")
    return path.read_bytes()
