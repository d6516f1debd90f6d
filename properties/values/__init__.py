"""The definition of a value: the immutable data in arguments, results, messages, observations and states.

| module | job |
| --- | --- |
| `atoms` | the types without parts, and their text in a file |
| `kinds` | the containers, and the test for a value |
| `classes` | the names of users' classes, and their lookup without an import |
| `stand_ins` | replacements for the classes of a history that are not loaded |
| `encoding`, `decoding` | JSON that keeps types |
| `parts` | the parts of a container in a fixed order, and text that identifies a value |
| `fingerprints` | hashes that keep unequal states apart |

A value returns from a file with its type, or is an error.  A file names a class, and never imports it.
"""

from .decoding import Decoder, RestoreError, from_json
from .encoding import Encoder, StoreError, to_json
from .kinds import SCALARS, SUPPORTED, is_value

__all__ = ["SCALARS", "SUPPORTED", "Decoder", "Encoder", "RestoreError", "StoreError", "from_json", "is_value", "to_json"]
