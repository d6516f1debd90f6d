"""The content store packs concurrent documents into one file.  Each can still be read, checked, removed and quarantined separately."""

import pytest
import trio

from killpoint.model.civictrust.document import Document, content_of, issue_document
from killpoint.model.civictrust.store import PACK_BYTES, ContentStore, StoreCorruptionError
from killpoint.real.service.disk import FreshDisk

SECRET = bytes(32)


def documents(number, text="a deed"):
    return [issue_document(Document(f"request-{n}", "registry", text, 1.0), SECRET) for n in range(number)]


@pytest.fixture
def disk(tmp_path):
    return FreshDisk(tmp_path)


def opened(disk, then):
    """Open the store as after a restart and return the result of `then`."""

    async def main():
        store = ContentStore(disk)
        damage = await store.rebuild_index()
        return await then(store, damage)

    return trio.run(main)


def put_together(disk, signed):
    async def main():
        await ContentStore(disk).put_all(signed)

    trio.run(main)


def test_a_batch_shares_a_file_and_survives_a_restart(disk, tmp_path):
    signed = documents(5)
    put_together(disk, signed)
    assert len(list((tmp_path / "store").iterdir())) == 1

    async def read(store, damage):
        assert damage == ()
        assert list(store.unlogged) == [one.digest for one in signed]
        return [await store.get(one.digest) for one in signed]

    assert opened(disk, read) == signed


def test_concurrent_puts_share_files(disk, tmp_path):
    signed = documents(20)

    async def main():
        store = ContentStore(disk)
        async with trio.open_nursery() as nursery:
            for one in signed:
                nursery.start_soon(store.put, one)
        assert all(one.digest in store for one in signed)

    trio.run(main)
    assert len(list((tmp_path / "store").iterdir())) < 20


def test_a_file_with_one_document_is_named_after_it_and_holds_nothing_else(disk, tmp_path):
    [signed] = documents(1)
    put_together(disk, [signed])
    assert (tmp_path / "store" / signed.digest).read_bytes() == content_of(signed)


def test_large_documents_do_not_make_a_file_beyond_the_limit(disk, tmp_path):
    put_together(disk, documents(5, "x" * (PACK_BYTES * 2 // 5)))
    sizes = [path.stat().st_size for path in (tmp_path / "store").iterdir()]
    assert len(sizes) == 3
    assert max(sizes) <= PACK_BYTES + 1000


def test_one_document_of_several_can_be_removed_and_put_again(disk):
    signed = documents(3)
    put_together(disk, signed)

    async def remove(store, _):
        await store.remove(signed[1].digest)

    async def left(store, _):
        found = await store.digests()
        await store.put_all(signed)
        return found

    opened(disk, remove)
    assert opened(disk, left) == tuple(sorted({signed[0].digest, signed[2].digest}))

    async def all_of_them(store, _):
        return [await store.get(one.digest) for one in signed]

    assert opened(disk, all_of_them) == signed


@pytest.mark.medium
def test_every_flipped_byte_of_a_shared_file_is_noticed_or_harmless(disk, tmp_path):
    signed = documents(2)
    put_together(disk, signed)
    [path] = (tmp_path / "store").iterdir()
    whole = path.read_bytes()
    for place in range(len(whole)):
        path.write_bytes(whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1 :])

        async def look(store, damage):
            contents, damaged = await store.check()
            lacking = [one for one in signed if contents.get(one.digest, b"")[:-132] != content_of(one)[:-132]]
            assert damage or damaged or not lacking
            for digest in damaged:
                with pytest.raises(StoreCorruptionError):
                    await store.get(digest)
            return len(lacking)

        assert opened(disk, look) <= (2 if whole[place : place + 1] == b"\n" else 1), f"byte {place}"


def test_a_damaged_document_is_quarantined_and_the_rest_of_its_pack_stays(disk, tmp_path):
    signed = documents(3)
    put_together(disk, signed)
    [path] = (tmp_path / "store").iterdir()
    path.write_bytes(path.read_bytes().replace(b"request-1", b"request-7"))

    async def put_aside(store, _):
        _, damaged = await store.check()
        for digest in damaged:
            await store.quarantine(digest)
        return damaged, await store.digests()

    damaged, left = opened(disk, put_aside)
    assert damaged == (signed[1].digest,)
    assert left == tuple(sorted({signed[0].digest, signed[2].digest}))
    assert b"request-7" in (tmp_path / "damaged" / signed[1].digest).read_bytes()
