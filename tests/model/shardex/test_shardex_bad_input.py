"""Invalid input raises a one-sentence error and changes nothing."""

import errno
import os

import numpy as np
import pytest
from indexes import SMALL, VECTORS, documents_in, made, posting

from killpoint.model.shardex import Config, DirectoryError, InputError, Posting, Shardex, StorageError
from killpoint.model.shardex.manifest import FILES, Manifest


@pytest.fixture
def index(tmp_path):
    with made(tmp_path / "index", range(30)) as index:
        yield index


GOOD = [1.0, 2, 3, 4, 5, 6]


@pytest.mark.parametrize(
    ("vector", "says"),
    [
        ([1, 2, 3], "vector 1 has 3 numbers, and the index has vectors of 6"),
        ([0] * 6, "vector 1 is all zeros"),
        ([1, 2, float("nan"), 4, 5, 6], "vector 1: its number 2 is not a number"),
        ([1, 2, 3, 4, 5, float("-inf")], "vector 1: its number 5 is infinite"),
        (["a"] * 6, "vector 1 is not a list of numbers"),
        (3.0, "vector 1 is not a list of numbers"),
        (None, "vector 1 is not a list of numbers"),
    ],
)
def test_a_vector_that_cannot_be_used(index, vector, says):
    before = documents_in(index), index.transactions
    with pytest.raises(InputError, match=says):
        index.add_postings([Posting(500, 0, 1, GOOD), Posting(501, 0, 1, vector)])
    with pytest.raises(InputError):
        index.search(vector)
    assert (documents_in(index), index.transactions) == before


@pytest.mark.parametrize("scale", [1e-300, 1e-30, 1e30, 1e300])
def test_very_long_and_very_short_vectors_have_a_direction(index, scale):
    assert index.search(np.array(VECTORS[7]) * scale, 1)[0].document == 7


@pytest.mark.parametrize("wrong", [0, -1, 2.5, None, "3"])
def test_k_must_be_a_whole_number_from_1_on(index, wrong):
    with pytest.raises(InputError, match="it must be a whole number of at least 1"):
        index.search(GOOD, wrong)


def test_k_beyond_the_size_gives_everything(index):
    assert len(index.search(GOOD, 10**9, slop=1)) == 30


@pytest.mark.parametrize("document", [-1, 2**128, 1.5, "x", True, None])
def test_an_id_must_have_128_bits(index, document):
    with pytest.raises(InputError, match="is not a whole number from 0 to"):
        index.add_postings([Posting(document, 0, 1, GOOD)])
    with pytest.raises(InputError):
        index.remove_documents([document])


def test_other_fields_of_a_posting(index):
    with pytest.raises(InputError, match="posting 0: its start is -1"):
        index.add_postings([Posting(1, -1, 1, GOOD)])
    with pytest.raises(InputError, match="posting 0: its length is 4294967296"):
        index.add_postings([Posting(1, 0, 2**32, GOOD)])
    with pytest.raises(InputError, match="postings 0 and 2 are both document d5, start 0, length 1"):
        index.add_postings([posting(5), posting(6), posting(5)])


def test_settings_have_limits():
    with pytest.raises(InputError, match="the setting shard_size is 1: it must be a whole number from 2"):
        Config(shard_size=1)


@pytest.mark.parametrize(
    ("name", "least", "most"), [("vector_size", 1, 65_536), ("shard_size", 2, 10**6), ("segment_size", 512, 2**30), ("filter_bits", 1, 64)]
)
def test_the_limits_of_a_setting_are_inclusive(name, least, most):
    for value in (least, most):
        assert getattr(Config(**{name: value}), name) == value
    for value in (least - 1, most + 1, float(least)):
        with pytest.raises(InputError, match=f"from {least} to {most}"):
            Config(**{name: value})


def test_directories_that_cannot_be_used(tmp_path, index):
    index.close()
    with pytest.raises(DirectoryError, match=r"there is an index in .* already"):
        Shardex.create(tmp_path / "index")
    with pytest.raises(DirectoryError, match="there is no index in"):
        Shardex.open(tmp_path / "nothing")
    assert not (tmp_path / "nothing").exists()
    (tmp_path / "file").write_text("")
    with pytest.raises(DirectoryError, match="name a directory"):
        Shardex.create(tmp_path / "file")
    reader = Shardex.open(tmp_path / "index", read_only=True)
    with pytest.raises(DirectoryError, match="was opened for reading only"):
        reader.add_postings([posting(1)])


def test_a_newer_format_is_distinguished_from_damage(tmp_path, index):
    index.close()
    for name in FILES:
        data = bytearray(Manifest(SMALL).encode())
        data[8] = 9
        (tmp_path / "index" / name).write_bytes(data)
    with pytest.raises(DirectoryError, match="version 9 of the format, but this program reads version 1: use a newer Killpoint"):
        Shardex.open(tmp_path / "index")


@pytest.mark.parametrize(("error", "says"), [(errno.EROFS, "mount it for writing"), (errno.EACCES, "give this user the right")])
def test_a_directory_that_is_read_only_can_be_read(tmp_path, index, monkeypatch, error, says):
    index.close()
    real = os.open

    def refusing(path, flags, *mode, **options):
        if flags & (os.O_RDWR | os.O_WRONLY):
            raise OSError(error, os.strerror(error), path)
        return real(path, flags, *mode, **options)

    monkeypatch.setattr(os, "open", refusing)
    with pytest.raises(DirectoryError, match=says):
        Shardex.open(tmp_path / "index")
    assert len(Shardex.open(tmp_path / "index", read_only=True)) == 30


def test_a_full_disk_refuses_changes_and_answers_searches(index, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    before = documents_in(index), index.transactions
    with monkeypatch.context() as patched:
        patched.setattr(os, "pwrite", full)
        for change in (lambda: index.add_postings([posting(document) for document in range(50, 70)]), index.flush):
            with pytest.raises(StorageError, match="No space left on device; nothing was changed"):
                change()
        assert (documents_in(index), index.transactions) == before
    index.add_postings([posting(document) for document in range(50, 70)])
    assert len(index) == 50
