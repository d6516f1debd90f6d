"""A node fetches large documents over a slow link, in virtual time."""

import pytest
import trio
import trio.testing

from killpoint.model.civictrust.archive import Archive
from killpoint.model.civictrust.document import Document, content_of, issue_document
from killpoint.model.civictrust.store import ContentStore
from killpoint.model.civictrust.transfer import Transfer
from killpoint.real.service.wire import encode

pytestmark = pytest.mark.medium


class SlowHost:
    """A host with one peer.  Replies queue on the link, even after their requests have timed out."""

    peers = ("peer",)

    def __init__(self, contents, bits, latency, earlier):
        self.contents, self.bits, self.latency, self.earlier = contents, bits, latency, earlier
        self.peer = Transfer(self, self.read)
        self.free = 0.0

    def observe(self, **_):
        pass

    async def read(self, digest):
        return self.contents.get(digest)

    async def request(self, _to, body, timeout):
        if body[0] == "contents":
            reply = tuple(map(self.contents.get, body[1:]))
        elif self.earlier:
            reply = ("rejected", "unknown request")
        else:
            reply = await self.peer.read_pieces(body[1], body[2], body[3:])
        self.free = max(self.free, trio.current_time()) + 8 * len(encode(reply)) / self.bits
        with trio.fail_after(timeout):
            await trio.sleep_until(self.free + self.latency)
        return reply


class DisklessStore(ContentStore):
    async def write_file(self, name, content):
        pass


@pytest.mark.parametrize("earlier", [False, True])
@pytest.mark.parametrize(("bits", "latency"), [(100e6, 0.001), (1e6, 0.02), (100e3, 0.02), (10e6, 0.7)])
def test_documents_arrive_behind_others_that_no_peer_has(bits, latency, earlier):
    sizes = (10, 400_000, 10, 10, 400_000)
    documents = [issue_document(Document(f"d{number}", "mint", "x" * size, 1.0), bytes(32)) for number, size in enumerate(sizes)]
    host = SlowHost({signed.digest: content_of(signed) for signed in documents}, bits, latency, earlier)
    lost = [f"{number:064x}" for number in range(70)]

    async def fetch():
        archive = Archive(host, DisklessStore(None))
        archive.absent.update(dict.fromkeys([*lost, *host.contents]))
        with trio.fail_after(1 + 400 * latency + 3 * 8 * sum(sizes) / bits):
            while len(archive.absent) > len(lost):
                await archive.fetch_absent()
                await trio.sleep(0.5)
        assert sorted(archive.absent) == lost

    trio.run(fetch, clock=trio.testing.MockClock(autojump_threshold=0))
