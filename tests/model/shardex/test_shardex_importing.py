"""Vector files in common formats are read correctly, or rejected with a location and a reason."""

import bz2
import gzip
import io
import json
import lzma
from compression import zstd

import numpy as np
import pytest
from posting_files import read_postings

from killpoint.model.shardex import InputError
from killpoint.model.shardex.importing import document_id, read_vectors
from killpoint.model.shardex.numpy_files import read_portions
from killpoint.model.shardex.postings import join_document_id

TABLE = np.array([[3, 4, 0], [0, 5, 12], [1, 0, 0]], float)
UNITS = TABLE / np.linalg.norm(TABLE, axis=1)[:, None]
OBJECTS = [{"id": f"doc-{number}", "vector": row.tolist()} for number, row in enumerate(TABLE)]
LINES = "".join(f"{json.dumps(one)}\n" for one in OBJECTS)


@pytest.mark.parametrize(
    "data",
    [
        LINES.encode(),
        LINES.encode("utf-8-sig"),
        *(LINES.encode(f"utf-{bits}{order}") for bits in (16, 32) for order in ("", "-le", "-be")),
        LINES.replace("\n", "\r\n").encode(),
        f"\n\n{LINES}\n  \n".encode(),
        LINES.rstrip().encode(),
        json.dumps(OBJECTS).encode(),
        json.dumps(OBJECTS, indent=2).encode(),
        "\n".join(json.dumps(one, indent=2) for one in OBJECTS).encode(),
        gzip.compress(LINES.encode(), mtime=0),
        zstd.compress(LINES.encode()),
        LINES.replace('"vector"', '"Embedding"').replace('"id"', '"doc_id"').encode(),
        "".join(f"{json.dumps({**one, 'vector': str(one['vector'])})}\n" for one in OBJECTS).encode(),
        "".join(f"{json.dumps({**one, 'vector': [*map(str, one['vector'])]})}\n" for one in OBJECTS).encode(),
    ],
)
def test_json_lines_as_people_save_them(tmp_path, data):
    path = tmp_path / "vectors.jsonl"
    path.write_bytes(data)
    rows = read_postings(path, None)
    assert rows.names.tolist() == ["doc-0", "doc-1", "doc-2"]
    assert np.allclose(rows.vectors, UNITS, atol=1e-6)
    assert join_document_id(rows.documents[1]) == document_id("doc-1")


def test_lines_that_are_vectors_only(tmp_path):
    path = tmp_path / "vectors.jsonl"
    path.write_text("".join(f"{row.tolist()}\n" for row in TABLE))
    assert np.allclose(read_vectors(path, 3), UNITS, atol=1e-6)
    assert read_postings(path, 3, first=5).documents[:, 1].tolist() == [5, 6, 7]
    with pytest.raises(InputError, match="line 1: it has no id"):
        read_postings(path, 3)


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ('{"id": 7, "vector": [1, NaN, 3]}', "line 4: its number 1 is not a number"),
        ('{"id": 7, "vector": [1, 2]}', "line 4: the vector has 2 numbers, and the index has vectors of 3"),
        ('{"id": 7, "vector": [0, 0, 0]}', "line 4: the vector is all zeros"),
        ('{"id": 7, "vector": [1, "n/a", 3]}', 'line 4: number 1 of its vector is "n/a": it must be a number'),
        ('{"id": 7}', "line 4: it has no vector"),
        ('{"vector": [1, 2, 3]}', "line 4: it has no id"),
        ('{"id": 7, "vector": [1, 2, 3], "start": "x"}', 'line 4: its start is "x": it must be a whole number'),
        ('{"id": "doc-1", "vector": [1, 2, 3]}', "postings 1 and 3 are both document doc-1, start 0, length 0"),
        ('{"id": 7, "vector": [1, 2', "line 4: this is not valid JSON"),
        ("5", "line 4: this is neither an object nor a vector: 5"),
    ],
)
def test_a_bad_line_is_named(tmp_path, line, says):
    path = tmp_path / "vectors.jsonl"
    path.write_text(LINES + line + "\n")
    with pytest.raises(InputError, match=says):
        read_postings(path, None)


def test_spans_of_documents(tmp_path):
    path = tmp_path / "vectors.jsonl"
    path.write_text('{"id": 1, "start": 0, "end": 9, "vector": [1]}\n{"id": 1, "offset": 9, "length": 4, "vector": [1]}\n')
    assert read_postings(path, None).spans.tolist() == [[0, 9], [9, 4]]


@pytest.mark.parametrize("kind", ["f2", ">f4", "f8", "i4", "u1"])
@pytest.mark.parametrize("order", ["C", "F"])
def test_numpy_tables_of_all_kinds(tmp_path, kind, order):
    np.save(tmp_path / "v.npy", np.asarray(TABLE, dtype=kind, order=order))
    rows = read_postings(tmp_path / "v.npy", None, first=0)
    assert np.allclose(rows.vectors, UNITS, atol=1e-3)
    assert rows.documents.tolist() == [[0, 0], [0, 1], [0, 2]]


def test_numpy_tables_with_ids(tmp_path):
    np.savez(tmp_path / "v.npz", embeddings=TABLE, ids=np.array(["a", "7", "b"]))
    rows = read_postings(tmp_path / "v.npz", None)
    assert rows.names.tolist() == ["a", "7", "b"]
    assert join_document_id(rows.documents[1]) == 7


def test_numpy_files_that_hold_something_else(tmp_path):
    for content, says in (
        (np.array([[1.0], [1.0, 2.0]], object), "holds Python objects, not numbers"),
        (np.zeros((2, 2, 2)), "must hold one table with a vector in each row"),
        (np.array([["a", "b"]]), "holds values of type <U1, not numbers"),
        (np.zeros((0, 3)), "has no vectors"),
        (np.array([[1.0, 0], [np.nan, 1]]), "vector 1: its number 0 is not a number"),
    ):
        np.save(tmp_path / "v.npy", content, allow_pickle=True)
        with pytest.raises(InputError, match=says):
            read_postings(tmp_path / "v.npy", None, first=0)
    np.save(tmp_path / "v.npy", TABLE)
    (tmp_path / "v.npy").write_bytes((tmp_path / "v.npy").read_bytes()[:-5])
    with pytest.raises(InputError, match="is not a complete numpy file"):
        read_postings(tmp_path / "v.npy", None, first=0)


def test_zstandard_may_start_with_a_skippable_frame(tmp_path):
    (tmp_path / "v.zst").write_bytes(b"\x50\x2a\x4d\x18\x04\0\0\0size" + zstd.compress(LINES.encode()))
    assert np.allclose(read_postings(tmp_path / "v.zst", None, first=0).vectors, UNITS)


def test_unsupported_compression_is_not_reported_as_damage(tmp_path):
    large_window = b"\x28\xb5\x2f\xfd\x00\xa0\x19\0\0[1]"
    for data in (bz2.compress(b"[1]"), lzma.compress(b"[1]"), gzip.compress(b"\x93NUMPY"), large_window):
        (tmp_path / "v").write_bytes(data)
        with pytest.raises(InputError, match="must be decompressed first"):
            read_postings(tmp_path / "v", None, first=0)


def test_names_of_documents():
    uuid = "12345678-9abc-def0-1234-56789abcdef0"
    assert document_id(uuid) == document_id(f"{{{uuid.upper()}}}") == 0x123456789ABCDEF0123456789ABCDEF0
    assert document_id("17") == document_id(17) == document_id(17.0) == 17
    assert document_id("017") != 17
    for wrong in ("", " ", None, True, 1.5, [1]):
        with pytest.raises(InputError, match="is not a valid document id"):
            document_id(wrong)


@pytest.mark.parametrize("kind", ["f2", ">f4", "f8"])
def test_float_ids_are_kept_beside_other_columns(tmp_path, kind):
    np.savez(tmp_path / "v.npz", vectors=TABLE, labels=[1, 2, 3], doc_ids=np.array([70, 8, 900], kind))
    assert read_postings(tmp_path / "v.npz", None, first=0).documents[:, 1].tolist() == [70, 8, 900]


def test_norms_and_scores_are_not_ids(tmp_path):
    np.savez(tmp_path / "v.npz", vectors=TABLE, norms=np.ones(3), scores=[0.5, 2, 3])
    assert read_postings(tmp_path / "v.npz", None, first=4).documents[:, 1].tolist() == [4, 5, 6]


@pytest.mark.parametrize(
    ("columns", "says"),
    [
        ({"ids": [1, np.nan, 3]}, "row 1: the id nan"),
        ({"ids": [1, 2, 3.5]}, "row 2: the id 3.5"),
        ({"ids": np.array([1, 2, 2**24 + 1], "f4")}, "float32 holds exactly"),
        ({"ids": [1, 2]}, "one id for each vector"),
        ({"ids": np.array([1, 2, 3], "M8[ns]")}, "ids of type datetime64"),
        ({"arr_1": [7.0, 8, 9]}, "name that column ids"),
    ],
)
def test_inexact_ids_are_refused_except_in_queries(tmp_path, columns, says):
    np.savez(tmp_path / "v.npz", vectors=TABLE, **columns)
    with pytest.raises(InputError, match=says):
        read_postings(tmp_path / "v.npz", None, first=0)
    assert len(read_vectors(tmp_path / "v.npz", 3)) == 3


@pytest.mark.parametrize("text", ["null", "NaN", "9007199254740993.0"])
def test_an_inexact_json_id_is_refused(tmp_path, text):
    (tmp_path / "v").write_text(f'{{"id": {text}, "vector": [1]}}')
    with pytest.raises(InputError, match="line 1"):
        read_postings(tmp_path / "v", None, first=0)


def encode_table(save):
    file = io.BytesIO()
    save(file, TABLE)
    return file.getvalue()


def compress_by_line():
    stream = zstd.ZstdCompressor()
    blocks = [stream.compress(line, stream.FLUSH_BLOCK) for line in LINES.encode().splitlines(keepends=True)]
    return b"".join(blocks) + stream.flush()


WHOLE_FILES = {
    "lines.zst": compress_by_line(),
    "lines.gz": gzip.compress(LINES.encode(), mtime=0),
    "array.json": json.dumps(OBJECTS, indent=0).encode(),
    "utf16.json": json.dumps(TABLE.tolist()).encode("utf-16"),
    "table.npy": encode_table(np.save),
    "table.npz": encode_table(np.savez),
    "compressed.npz": encode_table(np.savez_compressed),
}


@pytest.mark.medium
@pytest.mark.parametrize("name", WHOLE_FILES)
def test_a_file_cut_at_any_byte_is_refused(tmp_path, name):
    path, data = tmp_path / name, WHOLE_FILES[name]
    path.write_bytes(data)
    assert len(read_postings(path, None, first=0)) == 3
    for size in range(len(data)):
        path.write_bytes(data[:size])
        with pytest.raises(InputError):
            read_postings(path, None, first=0)


def test_a_second_table_in_one_file_is_not_dropped(tmp_path):
    (tmp_path / "v.npy").write_bytes(encode_table(np.save) * 2)
    with pytest.raises(InputError, match="bytes after its table"):
        read_postings(tmp_path / "v.npy", None, first=0)


@pytest.mark.parametrize(("ids", "unrelated"), [({}, {"rating": [5.0, 3, 5]}), ({"row": [7, 8, 9]}, {"keys": ["a", "b"]})])
def test_unrelated_arrays_do_not_change_the_postings(tmp_path, ids, unrelated):
    np.savez(tmp_path / "plain.npz", vectors=TABLE, **ids)
    np.savez(tmp_path / "more.npz", vectors=TABLE, **ids, **unrelated)
    (plain,), (more,) = (read_portions(tmp_path / name) for name in ("plain.npz", "more.npz"))
    assert more.ids == plain.ids == ids.get("row")
