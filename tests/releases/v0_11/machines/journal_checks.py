"""The journal's tests.  They only replay their saved failures."""

from contextlib import suppress

from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, invariant, multiple, rule
from journal import Journal, Sessions

from killpoint import ClusterMachine, Unknown


class Writer(ClusterMachine):
    scenario = Journal
    call_add = call_read = None
    entries = Bundle("entries")

    @rule(target=entries, entry=st.text("abcdef", min_size=1, max_size=3))
    def add(self, entry):
        try:
            self.cluster.call("add", entry)
        except Unknown:
            return multiple()
        return entry

    @rule(entry=entries)
    def an_entry_stays(self, entry):
        with suppress(Unknown):
            assert entry in self.cluster.call("read")


class Opener(ClusterMachine):
    scenario = Sessions

    @invariant()
    def names_differ(self):
        names = [call.result for call in self.cluster.history.operations if call.outcome == "ok"]
        assert len(set(names)) == len(names)


TestWriter = Writer.TestCase
TestOpener = Opener.TestCase
TestWriter.settings = TestOpener.settings = settings(phases=[Phase.explicit])
