"""Consistency models for single operations that are weaker than linearizability.

- `sequential.py`: sequential consistency.
- `regular.py`: regular and safe registers.
- `staleness.py`: staleness bounded by time or by versions.
- `sessions.py`: session guarantees and causal consistency.

The `isolation` package checks transactions.
"""

from .regular import Regular, Safe
from .sequential import SequentiallyConsistent
from .sessions import GUARANTEES, SessionGuarantee
from .staleness import BoundedStaleness, KAtomic

__all__ = ["GUARANTEES", "BoundedStaleness", "KAtomic", "Regular", "Safe", "SequentiallyConsistent", "SessionGuarantee"]
