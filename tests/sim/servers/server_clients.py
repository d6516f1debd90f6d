"""Scenarios around one server, whose single operation runs a function of the test in a client."""

from killpoint import Cluster, Scenario, operation


def open_cluster(hosts, **options):
    """Return a cluster, and a function that calls `work()` in its first client and returns the result."""
    box = {}

    class Served(Scenario):
        clients = 1
        calm = 0.1
        preemption = False
        check_hangs = False
        waive = ("shared-state",)  # the test and the client exchange their work in `box`

        @operation(timeout=1000.0)
        def work(self, client):
            box["result"] = box["work"]()

    cluster = Cluster(type("Served", (Served,), {"hosts": hosts, "tolerates": len(hosts), "__module__": __name__}), **options)

    def call(work):
        box["work"] = work
        cluster.call("work")
        return box.pop("result")

    return cluster, call
