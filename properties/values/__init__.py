"""The definition of a value: the data in arguments, results, messages, observations and states.

A value that crosses a boundary is copied in two steps.  `take_snapshot` makes a read-only copy, which schedules, histories and traces hold.
`restore` makes a new object from it for each receiver.

| module | job |
| --- | --- |
| `atoms` | the types without parts, and their text in a file |
| `kinds` | the tests for a record and for a value |
| `records`, `containers` | the state of a user's object, and a new object with that state |
| `snapshots` | the read-only copies |
| `classes` | the names of users' classes, and their lookup without an import |
| `stand_ins` | replacements for the classes of a history that are not loaded |
| `encoding`, `decoding` | JSON that keeps types |
| `parts` | the parts of a snapshot in a fixed order, and text that identifies a value |
| `nan` | the test for a value that does not equal its copy |
| `fingerprints` | hashes that keep unequal states apart |

A value returns from a file with its type, or is an error.  A file names a class, and never imports it.
"""

from .decoding import Decoder, RestoreError, from_json
from .encoding import Encoder, StoreError, to_json
from .kinds import SCALARS, SUPPORTED, is_value
from .snapshots import CopyError, restore, take_snapshot

__all__ = [
    "SCALARS",
    "SUPPORTED",
    "CopyError",
    "Decoder",
    "Encoder",
    "RestoreError",
    "StoreError",
    "from_json",
    "is_value",
    "restore",
    "take_snapshot",
    "to_json",
]
