"""`Cluster.partition` cuts a host off from outsiders and clients."""

from echo_cluster import Echo, serve

from killpoint import Cluster


def test_a_flag_adds_the_outsiders():
    with Cluster(Echo) as cluster:
        cluster.partition("n1", shape="outbound", outsiders=True)
        assert cluster.cuts == (("n1", "broker"), ("n1", "n2"), ("n1", "n3"))


def test_the_only_host_loses_its_outsiders_and_clients():
    class Alone(Echo):
        hosts = dict.fromkeys(["n1"], serve)
        clients = 1

    with Cluster(Alone) as cluster:
        cluster.partition("n1", shape="outbound")
        assert cluster.cuts == (("n1", "broker"), ("n1", "c1"))
