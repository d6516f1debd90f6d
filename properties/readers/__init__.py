"""Read recorded histories: Jepsen text logs, EDN, JSON, CSV and Killpoint's JSON Lines, optionally compressed.

`read_history` detects the format from the first 64 kB, or a longer first record, and then streams the file, so a file in no known
format fails early.  Every problem with a file is a `ReadError` that names the file and, if possible, the line.

A reader never guesses: it refuses a file that may lack an operation.  The fast paths leave every unusual record to the general parser.
"""

from .errors import ReadError
from .files import line_of, read_history
from .jsonl import decode_history, encode_history, write_history
from .line_index import lines_of
from .streams import Told

__all__ = ["ReadError", "Told", "decode_history", "encode_history", "line_of", "lines_of", "read_history", "write_history"]
