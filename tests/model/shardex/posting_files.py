"""Read a file of postings as the commands do."""

from killpoint.model.shardex.command.work import _read_all_postings


def read_postings(path, size, *, first=None):
    """Return the postings of a file, and raise `InputError` if one is invalid or repeated."""
    return _read_all_postings([path], size, first, lambda *_progress: None)
