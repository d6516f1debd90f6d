"""Recovery keeps a document whose log entry is applied while it is being read from a slow disk."""

from types import SimpleNamespace

import pytest
import trio
import trio.lowlevel
from test_ledger import issue, ledger_after, signed

from killpoint.model.civictrust.intents import IntentLog
from killpoint.model.civictrust.recovery import recover_partial_issuances
from killpoint.model.civictrust.store import ContentStore
from killpoint.real.service.disk import FreshDisk


async def passed(_killpoint):
    await trio.lowlevel.checkpoint()


@pytest.mark.parametrize("entry_comes", [True, False])
def test_a_document_of_a_revoked_key_is_removed_only_if_the_log_has_no_entry_of_it(tmp_path, entry_comes):
    disk = FreshDisk(tmp_path)
    document = signed("a")
    node = SimpleNamespace(ledger=ledger_after())

    async def main():
        store = ContentStore(disk)
        await store.put(document)

        async def read(digest):
            content = await store.get(digest)
            commands = [issue("a")] if entry_comes else []
            node.ledger = ledger_after(*commands, ("revoke", "registry"))
            return content

        done = await recover_partial_issuances(store, node, intents=IntentLog(disk), killpoint=passed, read=read)
        return done.rolled_back, document.digest in store, list(store.unlogged)

    assert trio.run(main) == ((0, True, []) if entry_comes else (1, False, []))
