"""The exceptions of Shardex."""

__all__ = ["BusyError", "DamageError", "DirectoryError", "InputError", "ShardexError", "StorageError", "UnknownOutcomeError"]


class ShardexError(Exception):
    """The base class of all Shardex errors."""


class InputError(ShardexError, ValueError):
    """A vector, a posting or an argument is invalid.  `problem` is the message without the number of the vector or posting."""

    def __init__(self, message: str, problem: str = "") -> None:
        super().__init__(message)
        self.problem = problem or message


class DirectoryError(ShardexError):
    """The directory holds no index, or the index cannot be opened."""


class BusyError(DirectoryError):
    """Another process has the index open for writing, or is recovering it."""


class DamageError(ShardexError):
    """A file of the index is damaged, so postings may be missing.  `problem` is the message without the path and the advice."""

    def __init__(self, message: str, problem: str = "") -> None:
        super().__init__(message)
        self.problem = problem or message


class StorageError(ShardexError):
    """The disk failed a read or a write."""


class UnknownOutcomeError(StorageError):
    """The disk failed, and the last change may or may not have been applied.  Reopen the index to find out."""
