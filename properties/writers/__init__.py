"""Write histories in the formats that Jepsen, Knossos, Elle, elle-cli and Porcupine read.

Killpoint's readers read the output back as the same history, as far as the format can represent it.  `Export.notes` lists what was dropped
or changed.  A history that does not fit the format raises an error before anything is written.  Cost: linear.
"""

from collections.abc import Callable
from pathlib import Path

from .._support.unmasked_files import write_unmasked
from ..history import History, HistoryError
from ..readers.jsonl import encode_history
from ..rejections import doubt_about, with_rejections
from .export import Export, ExportError, escape_controls
from .jepsen import export_edn, export_json
from .porcupine import export_porcupine

__all__ = ["FORMATS", "Export", "ExportError", "export", "write_as"]


def _export_jsonl(history: History) -> Export:
    try:
        return Export([escape_controls(encode_history(history))], ())
    except HistoryError as error:
        raise ExportError(str(error)) from None


FORMATS: dict[str, tuple[Callable[[History], Export], str]] = {
    "jsonl": (_export_jsonl, "Killpoint's JSON Lines, which lose nothing"),
    "edn": (export_edn, "history.edn, for Jepsen, Knossos and Elle"),
    "elle": (export_json, "a JSON array of operations, for elle-cli"),
    "porcupine": (export_porcupine, "what Porcupine's tests read: a log of read, write, cas, or lines of get, put, append"),
}
"""The writer and the description of each format, by name."""


def export(history: History, form: str) -> Export:
    """Encode a history in another format.

    Args:
        history: The history to encode.
        form: `"jsonl"`, `"edn"`, `"elle"` or `"porcupine"`.

    Returns:
        The encoded bytes, with notes on what was dropped or changed.

    Raises:
        ExportError: The format does not exist or cannot represent this history.
    """
    if form not in FORMATS:
        raise ExportError(f"there is no format {form!r}: choose one of {', '.join(FORMATS)}")
    exported = _export_jsonl(history) if form == "jsonl" else _export_foreign(history, form)
    if not history.has_guessed_unit:
        return exported
    note = "the unit of the times was guessed: for staleness or lease, name it in the source, as in time_ms, and convert again"
    return exported._replace(notes=(*exported.notes, note))


def _export_foreign(history: History, form: str) -> Export:
    told, rejections = with_rejections(history)
    exported = FORMATS[form][0](told)
    notes = [f"attempts that returned false are failures there ({rejections})"] if rejections else []
    if doubt := doubt_about(history.operations):
        notes.append(f"{doubt}; there it ended ok")
    return exported._replace(notes=(*exported.notes, *notes))


def write_as(history: History, path: str | Path, form: str) -> tuple[str, ...]:
    """Write a history to a file atomically, in another format.

    Args:
        history: The history to write.
        path: The file to create or replace.
        form: A key of `FORMATS`.

    Returns:
        One sentence for each thing that was dropped or changed.

    Raises:
        ExportError: The format does not exist or cannot represent this history, or the file cannot be written.
    """
    exported = export(history, form)
    try:
        write_unmasked(path, exported.parts)
    except OSError as error:
        raise ExportError(f"{path} cannot be written: {error.strerror or error}") from error
    return exported.notes
