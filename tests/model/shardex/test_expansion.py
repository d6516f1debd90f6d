"""A compressed input that expands too far is refused early."""

import gzip
from compression import zstd

import numpy as np
import pytest

from killpoint.model.shardex import expansion
from killpoint.model.shardex.errors import InputError
from killpoint.model.shardex.importing import read_vectors


@pytest.fixture(autouse=True)
def _small_allowance(monkeypatch):
    monkeypatch.setattr(expansion, "FREE_BYTES", 2**16)


@pytest.mark.parametrize("compress", [gzip.compress, zstd.compress])
@pytest.mark.parametrize("start", [b"", b"[[1],", b'{"id": "'])
def test_text_is_refused_before_its_end_is_read(compress, start, tmp_path):
    (tmp_path / "input").write_bytes(compress(start + b" " * 2**22)[:-4])  # reading to the end would report the cut
    with pytest.raises(InputError, match=r"expands to more than .* 100 times its size: if you trust it, decompress it first"):
        read_vectors(tmp_path / "input", 1)


def test_an_archive_is_refused_only_if_it_expands_too_far(tmp_path):
    np.savez_compressed(tmp_path / "ones.npz", np.ones((2**17, 4), "f4"))
    with pytest.raises(InputError, match="expands to more than"):
        read_vectors(tmp_path / "ones.npz", 4)
    np.savez_compressed(tmp_path / "real.npz", np.random.default_rng(0).random((2**13, 4), "f4"))
    assert len(read_vectors(tmp_path / "real.npz", 4)) == 2**13
