"""The vault's tests.  They only replay their saved failures."""

from contextlib import suppress

from hypothesis import Phase, settings
from hypothesis.stateful import rule
from vault import Door, Vault

from killpoint import ClusterMachine, Unknown, machine


class Writer(ClusterMachine):
    scenario = Vault
    call_write = call_read = None

    @rule()
    def write_twice(self):
        with suppress(Unknown):
            self.cluster.call("write")
            self.cluster.call("write")


TestWriter = Writer.TestCase
TestVault = machine(Vault).TestCase
TestDoor = machine(Door).TestCase
TestWriter.settings = TestVault.settings = TestDoor.settings = settings(phases=[Phase.explicit])
