"""Name and write the files of schedules."""

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Self

from msgspec.structs import replace

from ...properties._support.atomic_write import write_atomically
from ...properties._support.syncing import sync_path
from ...report.formatting import clean
from ...report.run_secrets import note_run_secrets
from ...sim import codec
from ...sim.processes import find_process_hosts
from ...sim.record import Record, find_stall_start, list_stalled_calls
from ...sim.scenario import Scenario
from ...sim.scenario.hash_seed import OWN_SEED
from ..support.hash_seeds import HASH_SEED
from ..support.import_path import note_import_path
from .shared_text import shorten_reason, shorten_reference
from .stale import strike_notes
from .unchanged import note_inputs
from .withholding import withhold_secrets

__all__ = ["FIRST", "ORIGINALS", "STEP", "UNSHRUNK", "encode_run", "file_name", "next_step", "sanitize_name", "save", "write_failure"]
__all__ += ["SAVE_ERRORS", "SaveAttempt", "prepare_folder"]

UNSHRUNK = ".unshrunk.json"
"""The suffix of a schedule file that is being shrunk, or whose process died during shrinking."""

ORIGINALS = "original"
"""The subfolder that keeps each failure as it was found."""

FIRST = "first failure"
"""The key of the note in a shrunk schedule file that names its file in `ORIGINALS`."""

STEP = "next step of shrinking"
"""The key of the note in a schedule file that records the group of passes at which shrinking resumes.  It is stored, and cannot change."""

SAVE_ERRORS = OSError, codec.ScheduleError
"""The errors of saving: the file cannot be written, or it would not read back as the same schedule."""


class SaveAttempt:
    """A context manager that turns `SAVE_ERRORS` into a line of the report, so that a full disk cannot hide a failure.

    Attributes:
        problem: The line, or "" if the latest block has succeeded.
    """

    def __init__(self, place: Path) -> None:
        self._place = place
        self.problem = ""

    def __enter__(self) -> Self:
        self.problem = ""
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> bool:
        if isinstance(error, OSError):
            self.problem = f"Unsaved:  {self._place} cannot be written: {error.strerror or error}.  Fix that and repeat the run."
        elif isinstance(error, codec.ScheduleError):
            self.problem = f"Unsaved:  {clean(str(error), 600)}"
        return bool(self.problem)


def sanitize_name(name: str) -> str:
    """Return `name` with only the characters that are safe in a file name.  The result may be empty."""
    return re.sub(r"[^A-Za-z0-9_.-]+", "-", name).strip(".-")


def file_name(name: str, record: Record | str, suffix: str = ".json") -> str:
    """Return a safe file name made of `name` and the start of the run's digest, such as `TestRegister-3fa91c02.json`."""
    digest = record if isinstance(record, str) else record.digest
    return f"{sanitize_name(name) or 'schedule'}-{digest[:8]}{suffix}"


def prepare_folder(folder: Path, scenario: type[Scenario]) -> None:
    """Create the folder for failures before the first run, if its later appearance would keep them from replaying exactly.

    The Python of a process host lists the folders on its path, and one more name there moves all later objects to other addresses.
    """
    if any(program.is_app for _, program in find_process_hosts(scenario)):
        with suppress(OSError):  # `save` reports it, if there is anything to save
            folder.mkdir(parents=True, exist_ok=True)


def save(
    record: Record,
    scenario: type[Scenario],
    folder: Path,
    name: str,
    *,
    upcoming: int = 0,
    original: Path | None = None,
    notes: Mapping[str, str] = frozendict(),
) -> Path:
    """Write the schedule and failure of a run to a file in `folder`, and return its path.

    `upcoming` is the group of passes at which shrinking should resume.  `original` is the file of the run before it was shrunk.

    Raises:
        OSError: The folder is not writable.
        ScheduleError: A file cannot hold one of the values.
    """
    path = folder / file_name(name, record)
    notes = dict(notes)
    if upcoming:
        notes[STEP] = str(upcoming)
    if original is not None:
        notes[FIRST] = original.name
    write_failure(path, record, scenario, notes)
    return path


def next_step(filed: codec.Filed, record: Record) -> int:
    """Return the group of passes at which to resume shrinking a saved schedule.  Return 0 if the file records none or the run has changed."""
    noted = filed.made_by.get(STEP, "")
    same = filed.failure is not None and filed.failure.digest == record.digest
    return int(noted) if same and noted.isascii() and noted.isdigit() and len(noted) < 10 else 0


def encode_run(record: Record, scenario: type[Scenario], notes: Mapping[str, str] = frozendict(), path: Path | None = None) -> str:
    """Return the content of a run's schedule file at `path`: the schedule, any failure, the injected faults, and the digest of the code."""
    note_run_secrets(record)
    schedule = withhold_secrets(record.schedule, scenario)  # before the reason is masked, which may quote a setting
    failure = None
    if record.failure is not None:
        reason, stall = shorten_reason(record.failure.reason), (find_stall_start(record), list_stalled_calls(record))
        failure = codec.Failure(*record.failure.signature, reason, record.digest, *stall)
    schedule = schedule.replace(scenario=shorten_reference(record.schedule.scenario, path))
    if (machine := schedule.machine) is not None:
        schedule = schedule.replace(machine=replace(machine, reference=shorten_reference(machine.reference, path)))
    code = scenario.mutant(record.schedule.mutant)._kp_private_hooks().digest_shared_code()
    if OWN_SEED is not None:
        notes = {HASH_SEED: str(OWN_SEED), **notes}
    notes = {**strike_notes(record), **note_import_path(), **notes}
    return codec.encode(schedule, failure=failure, code=code, notes=notes, strict=path is not None)


def write_failure(path: Path, record: Record, scenario: type[Scenario], notes: Mapping[str, str] = frozendict()) -> None:
    """Write a schedule file, and sync its folder so that the file survives a power loss."""
    assert record.failure is not None, "only a failing run is worth keeping"
    write_atomically(path, [encode_run(record, scenario, {**notes, **note_inputs(record, scenario)}, path).encode()])
    with suppress(OSError):  # some file systems cannot sync folders
        sync_path(path.parent)
