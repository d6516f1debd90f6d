"""Assemble the `Record` of a run.

A record outlives its world: workers send it to other processes, and the probes for hangs advance the world after it is made.  So the
world's lists and counters are copied here, and the record has no reference to a machine.
"""

from ...properties.history import History, Value
from ..record import ENDED, Record, Statistics
from ..schedule import Schedule
from ..workload.call_targets import find_call_targets
from ..workload.clients import Clients
from ..workload.key_use import count_key_use
from ..world import World
from .dispatcher import Dispatcher
from .injector import Injector
from .isolation import Isolation
from .recovery_phase import RecoveryPhase
from .verdicts import Verdicts

__all__ = ["RecordBuilder"]


class RecordBuilder:
    """Reads the results of one run from its world and the other parts of its session."""

    def __init__(
        self,
        world: World,
        clients: Clients,
        injector: Injector,
        dispatcher: Dispatcher,
        recovery: RecoveryPhase,
        isolation: Isolation,
    ) -> None:
        self._world = world
        self._clients = clients
        self._injector = injector
        self._dispatcher = dispatcher
        self._recovery = recovery
        self._shared = isolation.shared
        self._memory = isolation.memory

    def build(self, schedule: Schedule, verdicts: Verdicts, *, pinned: Schedule | None, changed: dict[str, Value]) -> Record:
        """Return the record of the run so far."""
        world = self._world
        log = world.event_log
        missed = self._dispatcher.missed | dict.fromkeys(self._injector.waiting, ENDED)
        loads = self._dispatcher.list_load_calls()
        history = History.simulated(log.history)
        servers = [name for name, machine in world.machines.items() if machine.identity.name in world.system]
        return Record(
            schedule=schedule,
            digest=log.digest.hexdigest(),
            ended=world.now,
            history=history,
            verdicts=tuple(verdicts.verdicts),
            may_be_late=verdicts.may_be_late,
            strikes=world.fault_ends.annotate(self._injector.strikes),
            hits_before=dict(self._injector.hits_before),
            statistics=self._collect_statistics(history),
            logs=tuple(log.logs),
            hosts=tuple(sorted(world.machines, key=lambda name: world.machines[name].identity.index)),  # a twin follows its original
            noise=tuple(world.noise.kept),
            trace=tuple(log.trace) if log.trace is not None else None,
            calmed=self._recovery.calmed,
            changed=changed,
            missed=missed,
            asked=find_call_targets(self._dispatcher.actions, missed, log.trace, servers, loads) if log.trace is not None else {},
            judged=verdicts.judged,
            marks=verdicts.marks,
            loads=loads,
            errors=world.errors.summarize(),
            error_replies=dict(self._clients.error_replies),
            pinned=pinned,
            read_back=tuple(self._recovery.read_back_ids),
            doubts=tuple(log.doubts.values()),
        )

    def _collect_statistics(self, history: History) -> Statistics:
        world = self._world
        boundaries = _count_boundaries(world)
        servers = {name: each.instance for name, each in world.machines.items() if each.instance is not None and each.instance.version}
        network = world.network
        return Statistics(
            events=world.event_log.index,
            work=world.event_log.work,
            messages_sent=network.sent,
            messages_delivered=network.delivered,
            messages_dropped=network.dropped,
            disk_operations=boundaries["disk"],
            busy=self._clients.skipped,
            boundaries=boundaries,
            conditions=dict(world.event_log.conditions),
            servers={name: server.version for name, server in servers.items()},
            unused_servers=tuple(name for name, server in servers.items() if not server.is_used),
            threaded_code=tuple(sorted(world.noise.threaded_code)),
            changed_memory=() if self._memory is None else tuple(self._memory.changed),
            shared_state=() if self._shared is None else self._shared.inspect(),
            own_shared_state=() if self._shared is None else self._shared.own_names,
            key_use=count_key_use(
                self._clients.operations, world.system, history, set(self._recovery.read_back_ids), self._clients.properties
            ),
            unreadable=self._recovery.unread.problem,
            unreached=tuple(network.localhost.list_unreached()),
            reached=network.localhost.list_reached(),
            damaged_reads=sum(machine.affected["damaged-read"] for machine in world.machines.values()),
        )


def _count_boundaries(world: World) -> dict[str, int]:
    """Return the hits of each kind of boundary, over all hosts."""
    boundaries = {"send": 0, "deliver": 0, "disk": 0}
    for machine in world.machines.values():
        boundaries["send"] += machine.sends
        boundaries["deliver"] += machine.deliveries
        boundaries["disk"] += machine.disk_operations
        for name, number in machine.hits.items():
            boundaries[name] = boundaries.get(name, 0) + number
    return boundaries
