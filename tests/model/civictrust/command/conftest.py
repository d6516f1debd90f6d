"""Share one running cluster among all tests, because starting it takes longer than most of them."""

from collections.abc import Iterator

import pytest
from clusters import RealCluster, cluster


@pytest.fixture(scope="session")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCluster]:
    """Three nodes and a log.  Tests that revoke keys have an issuer of their own."""
    folder = tmp_path_factory.mktemp("civictrust") / "cluster"
    with cluster(folder, "--issuers", "registry,court,notary,mint,bailiff,clerk,port,herald", network=True) as made:
        yield made


@pytest.fixture
def running(shared: RealCluster) -> RealCluster:
    """The shared cluster, restored to health after any earlier test."""
    shared.network.heal()
    shared.start()
    shared.until_well()
    return shared
