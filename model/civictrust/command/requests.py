"""Who may ask what of a node, and how nodes write Raft's messages."""

from __future__ import annotations

from ....properties.history import Value
from ....real.service.listener import Permission
from ...raft import RaftMessage, decode_message, encode_message

__all__ = ["Dialect", "Rules"]

READS = frozenset(
    {
        "audit",
        "bundle",
        "contents",
        "document",
        "documents",
        "entries",
        "inventory",
        "key-use",
        "keys",
        "log-checkpoint",
        "log-consistency",
        "log-entries",
        "log-receipts",
        "lookup",
        "receipt",
        "service",
        "state-hash",
        "status",
    }
)

PRIVILEGED = frozenset({"add-member", "issue", "recover", "register", "reissue", "remove-member", "revoke", "rotate", "snapshot", "submit"})
"""What changes something, and the snapshot, which holds everything."""


class Rules:
    """What clients may ask: reads anybody, changes an operator, and nobody what nodes say to each other."""

    def permission(self, body: Value) -> Permission:
        """Who may ask this."""
        match body:
            case (str(name), *_) if name in READS:
                return Permission.ANYBODY
            case (str(name), *_) if name in PRIVILEGED:
                return Permission.OPERATOR
        return Permission.NOBODY


class Dialect:
    """Raft's messages, the only structs that nodes send."""

    def knows(self, body: Value) -> bool:
        """True for a message of Raft's."""
        return isinstance(body, RaftMessage)

    def encode(self, body: Value) -> bytes:
        """Its bytes."""
        assert isinstance(body, RaftMessage)
        return encode_message(body)

    def decode(self, data: bytes) -> Value:
        """The message of these bytes; ValueError if they are none."""
        return decode_message(data)
