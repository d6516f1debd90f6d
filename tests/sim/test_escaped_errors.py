"""A connection error that escapes an operation fails the run with advice."""

from urllib.error import URLError

import pytest

from killpoint import Scenario, operation
from killpoint.explore.campaign.loop import search


async def idle(host):
    await host.receive()


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(("kind", "is_advised"), [(ConnectionResetError, True), (URLError, True), (KeyError, False)])
def test_only_a_connection_error_gets_the_advice_to_name_an_outcome(kind, is_advised, is_async):
    def call(_self, _client):
        try:
            raise ConnectionRefusedError
        except OSError:
            raise kind("lost") from None

    async def call_async(self, client):
        call(self, client)

    class Service(Scenario):
        hosts = {"server": idle}  # noqa: RUF012
        ask = operation()(call_async if is_async else call)

    evidence = search(Service, seed=0, examples=1).failure.evidence
    assert evidence.kind == f"crash:{kind.__name__}"
    assert ("raise `Unknown`, or `Failed`" in "".join(evidence.lines)) is is_advised


def test_an_error_of_the_users_own_class_gets_the_advice_to_declare_it():
    class SoldOutError(Exception): ...

    class Service(Scenario):
        hosts = {"server": idle}  # noqa: RUF012

        @operation()
        async def buy(self, _client):
            raise SoldOutError

    evidence = search(Service, seed=0, examples=1).failure.evidence
    assert "add it to the operation's `raises=`" in "".join(evidence.lines)
