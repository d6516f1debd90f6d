"""Give `tempfile` a host's folder and names."""

import os
import tempfile
from typing import Any

from ...engines.patches import Patch
from .. import current as running
from .files import temporary_folder, temporary_names

__all__ = ["PATCHES"]

_MODULE: Any = tempfile
_get_real_names = _MODULE._get_candidate_names


def _get_folder() -> Any:
    """Replace the search for a folder, which `tempfile` does once per process, and by writing files."""
    machine = running.machine()
    if machine is None:
        return _MODULE._get_default_tempdir()  # not cached, because hosts would get it
    if tempfile.tempdir is not None:
        return tempfile.tempdir
    if machine.files is not None and machine.files.is_app:  # other programs see the real environment, which must not affect a run
        for variable in ("TMPDIR", "TEMP", "TMP"):
            folder = os.environ.get(variable)
            if folder and os.path.isdir(folder):  # noqa: PTH112
                return os.path.abspath(folder)  # noqa: PTH100
    return temporary_folder(machine)


def _get_names() -> Any:
    machine = running.machine()
    return _get_real_names() if machine is None else temporary_names(machine)


PATCHES = (Patch(tempfile, "_gettempdir", _get_folder), Patch(tempfile, "_get_candidate_names", _get_names))
