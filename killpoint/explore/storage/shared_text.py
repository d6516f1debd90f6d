"""Remove this machine's folders, and the hashes of secrets, from the text in a schedule file."""

import os
import re
import sys
from pathlib import Path

from ...properties._secrets.masking import mask_for_storage
from ...report.json_text import escape_surrogates
from ...sim.interpose.filesystem.project_files import find_project

__all__ = ["shorten_reason", "shorten_reference"]


def shorten_reason(reason: str) -> str:
    """Mask the reason of a failure, and make its paths relative to the project, the import path or the home folder."""
    reason = escape_surrogates(mask_for_storage(reason))
    here = str(Path.cwd())
    folders = {here, find_project(here), sys.prefix, os.environ.get("HOME", ""), *map(str, sys.path)}
    for folder in sorted(folders, reverse=True):  # a folder comes before its parents
        if folder.startswith("/") and folder != "/":
            reason = re.sub(rf"(?<![\w.]){re.escape(folder)}(?![\w-])", ".", reason)
    return reason


def shorten_reference(reference: str, path: Path | None) -> str:
    """Make a scenario's reference relative if the schedule file at `path` is in the same project.  Otherwise a replay needs all of it.

    Readers look in the working folder, and then in the folders above the file.  Without `path`, assume the working folder.
    """
    stem, suffix, name = reference.partition(".py")
    source = Path(stem + suffix)
    if not source.is_absolute() or not os.access(source, os.F_OK):
        return reference
    above = (path or Path("schedule.json")).resolve().parents
    for root in (Path.cwd(), Path(find_project(str(source.parent)))):
        if root not in above or not source.is_relative_to(root):
            continue
        relative = source.relative_to(root)
        places = (folder / relative for folder in (Path.cwd(), *above))
        if next(filter(os.path.exists, places), None) == source:
            return f"{relative}{name}"
    return reference
