"""A transparency log: clients can prove that an entry was logged, and can detect its removal, without trusting the log.

The Merkle tree, notes, checkpoints and receipts do no I/O.  `log` is the server and `client` is its client.
"""

from .checkpoint import Checkpoint, open_checkpoint, sign_checkpoint
from .client import LogClient
from .invariants import AppendOnly, OneLeafPerDigest
from .log import KILLPOINTS, TransparencyLog, transparency_log
from .merkle import MerkleTree, leaf_hash, verify_inclusion
from .note import NoteError, VerifierKey, public_key
from .receipts import Receipt, ReceiptError, verify_receipt

__all__ = [
    "KILLPOINTS",
    "AppendOnly",
    "Checkpoint",
    "LogClient",
    "MerkleTree",
    "NoteError",
    "OneLeafPerDigest",
    "Receipt",
    "ReceiptError",
    "TransparencyLog",
    "VerifierKey",
    "leaf_hash",
    "open_checkpoint",
    "public_key",
    "sign_checkpoint",
    "transparency_log",
    "verify_inclusion",
    "verify_receipt",
]
