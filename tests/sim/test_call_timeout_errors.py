"""Either timeout error means an unknown outcome, under any event loop."""

import pytest
import trio

from killpoint import Cluster, Scenario, Unknown, operation


@pytest.mark.parametrize("kind", [TimeoutError, trio.TooSlowError])
@pytest.mark.parametrize("library", ["trio", "asyncio"])
def test_a_timeout_error_is_an_unknown_outcome(library, kind):
    class Impatient(Scenario):
        hosts = dict.fromkeys(["db"], lambda host: None)
        loop = library

        @operation()
        async def ask(self, client):
            raise kind

    cluster = Cluster(Impatient)
    with pytest.raises(Unknown, match="timed out"):
        cluster.call("ask")
    cluster.close()
