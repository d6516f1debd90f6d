"""Write-ahead logging, in segments.

==============  ======================================================================================================================
`SegmentedLog`  for programs that use `os`; many records for each fsync; old segments go when a snapshot has them
`WalFile`       on a host's disk (`Disk`); one record for each fsync; what a snapshot leaves of it is written anew
==============  ======================================================================================================================

Both have the format of `segment`.  They tell a torn write from damage, and what is damaged is a `Damage`: file, offset, reason, and which
records are lost.  An `EndMark` lets a `SegmentedLog` notice that its newest segment is missing.
"""

from .end_mark import EndMark
from .file import WalFile, files_of, replace_file
from .framing import HEADER_SIZE, Ending, Scan, WalCorruptionError, encode
from .reading import scan
from .report import Damage, DamageError, Report
from .segmented import SegmentedLog

__all__ = ["HEADER_SIZE", "Damage", "DamageError", "EndMark", "Ending", "Report", "Scan", "SegmentedLog"]
__all__ += ["WalCorruptionError", "WalFile", "encode", "files_of", "replace_file", "scan"]
