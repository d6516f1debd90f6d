"""Keep the files of the runs behind a search's doubts.

They are in a subfolder, because every schedule in the folder itself counts as a failure to replay.  Each search replaces its earlier
files.  A checksum of the name and the content identifies those, so a file that the user has written, edited or renamed stays.
"""

import os
import re
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from itertools import count
from pathlib import Path

from ...properties._support.atomic_write import write_atomically
from ...report.campaigns.stats import Tally
from ...report.commands import format_replay
from ...sim.base.doubts import Doubt
from ...sim.record import Record
from ...sim.scenario import Scenario
from .schedule_files import encode_run, sanitize_name
from .secret_check import refuse_secrets

__all__ = ["DOUBT", "encode_doubtful_run", "save_first_runs"]

DOUBT = "doubt"
"""The note in `made_by` with the kind of doubt for which a run was saved.  It is stored."""

_CHECKSUM = "doubt checksum"
_CHECKSUM_VALUE = re.compile(rf'(?<="{_CHECKSUM}": ")\w*'.encode())


def encode_doubtful_run(record: Record, scenario: type[Scenario], doubt: Doubt) -> str:
    """Return the content of the run's file.  It lacks the doubt's message, which may quote a secret.

    Raises:
        SecretError: The schedule holds a secret.
    """
    refuse_secrets(record)
    return encode_run(record, scenario, {DOUBT: doubt.kind, _CHECKSUM: ""})


def save_first_runs(
    tally: Tally, folder: Path, name: str, owner: str, *, is_whole: bool = True, command: Callable[[Path], str] = format_replay
) -> None:
    """Save the first run behind each open doubt, and give the tally its replay command or the reason why there is none.

    `owner` distinguishes searches with the same `name`.  If the search `is_whole`, the files of its former doubts are removed.
    """
    folder /= "doubts"
    prefix = f"{sanitize_name(name)[:60] or 'schedule'}-{sha256(ascii((name, owner)).encode()).hexdigest()[:6]}"
    written: list[Path] = []
    for doubt in tally.doubts:
        first = tally.first_runs.get(doubt.key)
        if first is None or first.replay or first.problem:
            continue
        path = _choose_path(folder, f"{prefix}-{doubt.code}", written)
        try:
            write_atomically(path, [_add_checksum(path, first.schedule.encode())])
        except OSError as error:
            first.problem = f"{folder} cannot be written: {error.strerror}"
        else:
            first.replay = command(path)
            written.append(path)
    if not is_whole:
        return
    with suppress(OSError):  # an old file does no harm
        for path in list(folder.glob(f"{prefix}-*.json")):
            if path not in written and _is_ours(path):
                path.unlink()


def _choose_path(folder: Path, stem: str, written: list[Path]) -> Path:
    numbers = count(2)
    path = folder / f"{stem}.json"
    while path in written or (os.path.lexists(path) and not _is_ours(path)):
        path = folder / f"{stem}-{next(numbers)}.json"
    return path


def _add_checksum(path: Path, content: bytes) -> bytes:
    checksum = sha256(os.fsencode(path.name) + _CHECKSUM_VALUE.sub(b"", content)).hexdigest()[:16]
    return _CHECKSUM_VALUE.sub(checksum.encode(), content)


def _is_ours(path: Path) -> bool:
    """Return True if a search has written exactly this file."""
    with suppress(OSError):
        if path.is_file() and not path.is_symlink():
            content = path.read_bytes()
            return _CHECKSUM_VALUE.search(content) is not None and content == _add_checksum(path, content)
    return False
