"""Access rules for client requests, and the wire encoding of Raft messages."""

from ....properties.history import Value
from ....real.service.listener import Permission
from ...raft import RaftMessage, decode_message, encode_message

__all__ = ["Dialect", "Rules"]

READS = frozenset(
    {
        "audit",
        "bundle",
        "clock-and-version",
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
        "reserved-names",
        "retired-keys",
        "service",
        "state-hash",
        "status",
    }
)

PRIVILEGED = frozenset(
    {
        "add-member",
        "issue",
        "recover",
        "register",
        "reissue",
        "remove-member",
        "reserve-name",
        "revoke",
        "rotate",
        "snapshot",
        "submit",
        "suspect",
    }
)
"""The requests that need an operator's signature: all changes, and `snapshot`, which exposes the whole state."""


class Rules:
    """The access rules.  Any client may read, only operators may make changes, and no client may send node-to-node requests."""

    def required_permission(self, body: Value) -> Permission:
        """Return the permission that a client needs for this request."""
        match body:
            case (str(name), *_) if name in READS:
                return Permission.ANYBODY
            case (str(name), *_) if name in PRIVILEGED:
                return Permission.OPERATOR
        return Permission.NOBODY


class Dialect:
    """The codec for Raft messages, which are the only structs that nodes send."""

    def can_encode(self, body: Value) -> bool:
        """Return True if `body` is a Raft message."""
        return isinstance(body, RaftMessage)

    def encode(self, body: Value) -> bytes:
        """Encode a Raft message."""
        assert isinstance(body, RaftMessage)
        return encode_message(body)

    def decode(self, data: bytes) -> Value:
        """Decode a Raft message.  Raise ValueError if `data` is not one."""
        return decode_message(data)
