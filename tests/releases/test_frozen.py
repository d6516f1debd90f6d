"""The released programs never change.  If one fails, undo the break in Killpoint.

To add a program, run it with its own release first.  Then append the output of `sha256sum v0_N/FILE` to `SHA256SUMS`.
"""

import hashlib
from pathlib import Path

HERE = Path(__file__).parent


def test_no_program_is_edited_removed_or_unlisted():
    actual = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.parent.name}/{path.name}" for path in HERE.glob("v*/*.py")]
    assert sorted(actual) == sorted((HERE / "SHA256SUMS").read_text(encoding="utf-8").splitlines())
