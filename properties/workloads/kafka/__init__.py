"""Jepsen's `kafka` workload: partitioned logs with producers, consumers and transactions."""

from .property import KINDS, KafkaLog
from .transactions import CYCLES

__all__ = ["CYCLES", "KINDS", "KafkaLog"]
