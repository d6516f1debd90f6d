"""CivicTrust as a Hypothesis state machine, with rules and an invariant of its own on top of the standard ones."""

from contextlib import suppress

from hypothesis import strategies as st
from hypothesis.stateful import Bundle, invariant, multiple, rule

from killpoint import ClusterMachine, Failed, Unknown
from killpoint.model.civictrust.scenario import CivicTrust


class CivicTrustMachine(ClusterMachine):
    scenario = CivicTrust
    documents = Bundle("documents")

    @rule(target=documents, issuer=st.sampled_from(CivicTrust.keys))
    def issue(self, issuer):
        call = self.cluster.start("issue", issuer=issuer)
        try:
            return call.arguments["document"], call.wait()
        except Failed, Unknown:
            return multiple()

    @rule(issued=documents)
    def an_issued_document_keeps_its_index(self, issued):
        document, index = issued
        with suppress(Failed, Unknown):
            assert self.cluster.call("lookup", document=document) == index

    @invariant()
    def no_two_leaders_share_a_term(self):
        terms = [self.cluster.observed(host)["term"] for host in self.cluster.find(role="leader")]
        assert len(terms) == len(set(terms))
