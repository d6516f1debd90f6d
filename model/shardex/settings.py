"""Settings of an index.  They are stored with it when it is created, and do not change afterwards."""

import msgspec

from .errors import InputError

__all__ = ["Config"]

MOST = {
    "vector_size": 65_536,
    "shard_size": 1_000_000,
    "segment_size": 1 << 30,
    "pending": 10_000_000,
    "slop": 1_000_000,
    "filter_bits": 64,
}


class Config(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of an index, which are fixed when it is created.

    Attributes:
        vector_size: The number of elements in a vector.
        shard_size: The maximum number of postings in a shard.
        segment_size: The size of a log segment in bytes.
        pending: The number of postings in the log that triggers a flush to shards.  It also sets the limits on the log's changes and
            bytes, which updates and removals reach.
        slop: The default search effort, in shards' worth of postings.
        filter_bits: Bloom filter bits per document.  With 10, about 1 look-up in 100 is a false positive.

    Raises:
        InputError: A value is out of range.
    """

    vector_size: int = 384
    shard_size: int = 10_000
    segment_size: int = 1 << 20
    pending: int = 10_000
    slop: int = 3
    filter_bits: int = 10

    def __post_init__(self) -> None:
        for name, most in MOST.items():
            value, least = getattr(self, name), 512 if name == "segment_size" else 2 if name == "shard_size" else 1
            if not isinstance(value, int) or not least <= value <= most:
                raise InputError(f"the setting {name} is {value!r}: it must be a whole number from {least} to {most}")
