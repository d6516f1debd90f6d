"""Segmented write-ahead logs.

- `SegmentedLog` is for programs that use `os`.  One fsync covers many records.  Old segments are dropped once a snapshot covers them.
- `WalFile` runs on a host's `Disk`.  Its callers sync once per record, and rewrite the remaining records after a snapshot.

Both use the format described in `segment`, and both distinguish a torn write from damage.  Damage is reported as a `Damage`, with the file,
the offset, the reason and the lost records.  An `EndMark` lets a `SegmentedLog` detect that its newest segment is missing.
"""

from .end_mark import EndMark
from .file import WalFile, list_log_files, replace_file
from .framing import HEADER_SIZE, Ending, Scan, WalCorruptionError, encode
from .report import Damage, DamageError, Report
from .segmented import SegmentedLog

__all__ = ["HEADER_SIZE", "Damage", "DamageError", "EndMark", "Ending", "Report", "Scan", "SegmentedLog"]
__all__ += ["WalCorruptionError", "WalFile", "encode", "list_log_files", "replace_file"]
