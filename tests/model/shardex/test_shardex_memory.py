"""Large inputs are read and placed in portions: with little memory, and with the same result."""

import json
import tracemalloc

import numpy as np
import pytest
from posting_files import read_postings

from killpoint.model.shardex import InputError, Shardex, json_files, placement
from killpoint.model.shardex.command import main

VECTORS = np.random.default_rng(5).standard_normal((24_000, 256), np.float32)


@pytest.mark.slow
def test_building_from_several_files_holds_the_vectors_once(tmp_path, monkeypatch):
    monkeypatch.setattr(placement, "SAMPLE", 1000)
    np.save(tmp_path / "a.npy", VECTORS[:20_000].astype(np.float64))
    np.savez(tmp_path / "b.npz", np.asfortranarray(VECTORS[20_000:]))
    tracemalloc.start()
    try:
        assert main(["build", str(tmp_path / "index"), str(tmp_path / "a.npy"), str(tmp_path / "b.npz"), "--shard-size", "1000"]) == 0
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 1.6 * VECTORS.nbytes
    index = Shardex.open(tmp_path / "index", read_only=True)
    assert len(index) == len(VECTORS)
    wanted = [0, 1023, 1024, 19_999, 20_000, 22_222, 23_999]
    assert [index.search(VECTORS[number], 1, exact=True)[0].document for number in wanted] == wanted


def test_a_bad_row_in_a_later_portion_has_its_own_number(tmp_path):
    vectors = VECTORS[:3000].copy()
    vectors[2500] = 0
    np.save(tmp_path / "v.npy", vectors)
    with pytest.raises(InputError, match="vector 2500 is all zeros"):
        read_postings(tmp_path / "v.npy", None, first=0)


@pytest.mark.parametrize("indent", [None, 1])
def test_a_json_array_is_read_across_the_ends_of_the_buffer(tmp_path, monkeypatch, indent):
    monkeypatch.setattr(json_files, "_AHEAD", 8)
    objects = [{"id": "n" * number + "é", "vector": row} for number, row in enumerate(VECTORS[:80, :5].tolist())]
    text = json.dumps(objects, indent=indent)
    (tmp_path / "v.json").write_text(text)
    assert [value for _, value in json_files.read_values(tmp_path / "v.json", None)] == objects
    (tmp_path / "v.json").write_text(text[:-1])
    with pytest.raises(InputError, match=f"line {text.count(chr(10)) + 1}: this is not valid JSON"):
        read_postings(tmp_path / "v.json", None)
