"""Mask the secrets in the rows of an answer, before any view cuts or joins their fields."""

from collections.abc import Sequence
from dataclasses import fields, replace

from ...properties._secrets.masking import mask, mask_document
from .rows import AnswerRow, WriteRow

__all__ = ["mask_named", "mask_rows"]


def mask_rows[Row: AnswerRow](rows: Sequence[Row]) -> tuple[Row, ...]:
    """Return masked copies.  The rows are masked together, because a secret may stand alone before a later row names it."""
    documents = []
    for row in rows:
        document = {each.name: getattr(row, each.name) for each in fields(row)}
        for key in ("arguments", "values"):
            if key in document:
                document[key] = tuple((name, mask_named(name, text)) for name, text in document[key])
        # A label in quotes would be taken for another secret.
        if isinstance(row, WriteRow) and row.name and isinstance(row.value, str) and "***" not in row.value:
            document["value"] = mask(row.value, row.name.rpartition(".")[2])
        documents.append(document)
    return tuple(replace(row, **document) for row, document in zip(rows, mask_document(documents), strict=True))


def mask_named(name: str, text: str) -> str:
    """Mask the text of a value as in an assignment, so that its quotes are not taken for a part of the secret."""
    return mask(f"{name}={text}").removeprefix(f"{mask(name)}=")  # the name may equal a string that counts as secret
