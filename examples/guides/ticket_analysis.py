"""Sample 30 runs of a ticket counter that forgets its count when it is killed, and save three plots.

It needs the extra `notebook`.

    python examples/guides/ticket_analysis.py
"""

import killpoint
from killpoint import Scenario, faults, operation, plots
from killpoint.properties import NoDuplicates, Violation, graph_property, highest_before


def ticket_of(call):
    return call.result if call.ok else None


@graph_property
def tickets_rise(graph):
    for earlier, later in highest_before(graph, ticket_of):
        if later.ok and later.result <= earlier.result:
            yield Violation("a later ticket is not higher", earlier, later)


async def counter(host):
    count = 0
    while True:
        message = await host.receive()
        count += 1
        message.reply(count)


class Tickets(Scenario):
    hosts = {"n1": counter}
    faults = faults.kills() | faults.pauses()
    tolerates = 1
    properties = [tickets_rise]

    @operation()
    async def take(self, client):
        return await client.request("n1", "take", timeout=0.5)


class UniqueTickets(Tickets):
    properties = [NoDuplicates(lambda take: [take.result] if take.ok else None, across=True)]


if __name__ == "__main__":
    sample = killpoint.sample(UniqueTickets, runs=30, jobs=2, load=20)
    print(sample.failure_rates())

    run = sample.run(sample.runs.query("failed").iloc[0])
    print(run.faults)
    print(run.graph_check)

    plots.latency(run).figure.savefig("latency.png")
    plots.failure_rate(sample, of="calls").figure.savefig("failures.png")
    plots.graph(run.graph_check).figure.savefig("duplicate.png")
