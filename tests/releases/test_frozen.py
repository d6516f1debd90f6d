"""The files that releases wrote, and the projects that those files name, never change.  The tests of these files may.

To add a file, write it with its own release.  Then append the output of `sha256sum v0_N/FILE` to `SHA256SUMS`.
"""

import hashlib
from pathlib import Path

HERE = Path(__file__).parent


def list_frozen_files():
    """Return the relative paths of all files in the projects of the releases, without caches and hidden files."""
    paths = [path.relative_to(HERE) for path in HERE.glob("v*/*/**/*") if path.is_file()]
    return [path for path in paths if not any(part.startswith((".", "__pycache__")) for part in path.parts)]


def test_no_file_is_edited_removed_or_unlisted():
    actual = [f"{hashlib.sha256((HERE / path).read_bytes()).hexdigest()}  {path.as_posix()}" for path in list_frozen_files()]
    assert sorted(actual) == sorted((HERE / "SHA256SUMS").read_text(encoding="utf-8").splitlines())
