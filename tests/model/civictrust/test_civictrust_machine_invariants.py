"""CivicTrust holds under `ClusterMachine`, with kills, partitions and key compromise."""

import pytest
from civictrust_machine import CivicTrustMachine


class Correct(CivicTrustMachine):
    examples = 25


TestCivicTrustMachineInvariants = pytest.mark.medium(Correct.TestCase)
