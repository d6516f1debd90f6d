"""The index returned to a client is compared with the index that the nodes accepted."""

from killpoint import Call, Schedule
from killpoint.model.civictrust.node import CivicTrustNode
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.sim.session import run


class Miscounting(CivicTrust):
    """A buggy cluster whose replies count indices from zero, while its log counts from one."""

    class node(CivicTrustNode):
        async def issue(self, document):
            kind, index = await super().issue(document)
            return kind, index - 1 if kind == "issued" else index


def test_a_wrong_acknowledged_index_is_a_violation():
    record = run(Schedule("civictrust", seed=1, actions=(Call(1.0, "c1", "issue", {"document": 1, "issuer": "court"}),)), Miscounting)
    assert record.failure is not None
    assert record.failure.name == "OnePlacePerRequest"
    assert record.failure.evidence.kind == "wrong-index"
    assert "c1 was told that request d1 is at log index 1, and n3 accepted it at 2" in record.failure.reason
