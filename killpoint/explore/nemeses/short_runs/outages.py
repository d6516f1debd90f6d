"""List the kinds of outage that a scenario's mix allows for a host."""

from ....properties.history import THIEF
from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import Kill, Partition, Pause, PowerLoss
from ....sim.scenario import Scenario
from ..context import Context
from ..rehearsed.rehearsal import sample_faults

__all__ = ["ALL", "CRASH", "LOST_REPLY", "has_outages", "list_outages"]

ALL = "all"
"""The target that stands for all system hosts."""
CRASH = "crash"
"""The kind that stands for kills and power losses."""
CUT_FROM_ALL = "cut from all"
LOST_REPLY = "cut from the caller"
"""The kind that cuts a host off from one client, just before its reply."""
_SAMPLES = 6


def has_outages(scenario: type[Scenario]) -> bool:
    """Return True if the mix names a kind of outage.  That needs no measurement."""
    return not {kind.kind() for kind in (Kill, PowerLoss, Pause, Partition)}.isdisjoint(scenario.faults.names())


def list_outages(ctx: Context, host: str) -> dict[str, list[Fault]]:
    """Return variants of each kind of outage, by its name.  The first crash loses most."""
    targets = ctx.hosts if host == ALL else (host,)
    drawn = [fault for fault in sample_faults(ctx) if getattr(fault, "target", None) in targets]

    def sample(kind: type[Fault]) -> list[Fault]:
        return [vary_fault(fault, target=host) for fault in drawn if type(fault) is kind][:_SAMPLES]

    losses = sample(PowerLoss)
    kinds = {CRASH: [*(vary_fault(fault, keep="none") for fault in losses), *losses, *sample(Kill)], Pause.kind(): sample(Pause)}
    cut = next((fault for fault in drawn if type(fault) is Partition and fault.shape == "isolate"), None)
    if cut is not None and host != ALL:
        kinds |= _list_cuts(ctx, cut)
    allowed = {name: [each for each in faults if _is_allowed(ctx, each)] for name, faults in kinds.items()}
    return {name: faults for name, faults in allowed.items() if faults}


def _is_allowed(ctx: Context, fault: Fault) -> bool:
    return ctx.contract.allows(vary_fault(fault, duration=AT_ONCE))


def _list_cuts(ctx: Context, sample: Partition) -> dict[str, list[Fault]]:
    def cut(*, system: bool = False, outsiders: bool = False, clients: bool = False, **fields: object) -> Fault:
        return vary_fault(sample, system=system, outsiders=outsiders, clients=clients, **fields)

    has_peers = len(ctx.hosts) > 1
    has_outsiders = any(name != THIEF for name in ctx.cast.outsiders)  # the thief is a client
    cuts = {CUT_FROM_ALL: [cut(system=has_peers, outsiders=has_outsiders, clients=True)]}
    cuts[LOST_REPLY] = [cut(clients=True, companions=tuple(ctx.clients[1:]))]
    if has_peers:
        shapes = ("isolate", "isolate", "isolate", "isolate", "inbound", "outbound")
        cuts["cut from peers"] = [cut(system=True, shape=shape) for shape in shapes]
    if has_outsiders:
        cuts["cut from outsiders"] = [cut(outsiders=True)]
    return cuts
