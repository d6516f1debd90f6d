"""The recovery phase follows a subclass that overrides the session's public queries."""

from killpoint import Call, Scenario, Session, any_key, operation, unique


async def wait(host):
    await host.receive()


class Store(Scenario):
    hosts = dict.fromkeys(["db"], wait)
    clients = 2

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        pass

    @operation(key=any_key)
    async def get(self, client, key):
        return 1


def list_readers(kind):
    session = kind(Store)
    session.apply(Call(0.0, "c1", "put", {"key": "k1", "value": 1}))
    return [call.process for call in session.finish().history.operations if call.function == "get"]


def test_the_read_back_uses_only_the_clients_that_the_session_calls_idle():
    class Reserving(Session):
        def is_idle(self, client):
            return client != "c1" and super().is_idle(client)

    assert list_readers(Session) == ["c1"]
    assert list_readers(Reserving) == ["c2"]


def test_a_session_that_stops_during_recovery_reads_nothing_back():
    class Brief(Session):
        @property
        def stopped(self):
            return self.now > 2.0 or super().stopped

    assert list_readers(Brief) == []
