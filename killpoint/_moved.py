"""Keep the import paths and names of released versions working after their code has moved.

An old module path imports as a small module that forwards to the new one, so every class keeps a single identity.  No warning is raised,
because that would break projects that turn warnings into errors.  Type checkers and `mock.patch` do not see through the forwarding.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

__all__ = ["MOVED", "install"]

MOVED: Mapping[str, tuple[str, Mapping[str, object]]] = {
    "checking.advice": ("checking.hints", {}),
    "checking.earliest": ("checking.first_violation", {}),
    "checking.examined": ("checking.runner", {}),
    "checking.own": ("checking.user_models", {}),
    "checking.question": ("checking.request", {}),
    "checking.spellings": ("checking.normalize", {}),
    "checking.tested": ("checking.vacuity", {}),
    "cli.gather": ("cli.explore_results", {}),
    "cli.piped": ("cli.stdin", {}),
    "cli.reading": ("cli.read_progress", {}),
    "explore.alarm": ("explore.campaign.sampling_timer", {}),
    "explore.arming": ("explore.shrink.arming", {}),
    "explore.batch": ("explore.campaign.batch", {}),
    "explore.bridges": ("explore.nemeses.bridge_restart", {"bridging": "plan_bridge_restarts"}),
    "explore.bursts": ("explore.nemeses.bursts", {"bursting": "group_calls", "crowded": "add_burst_noise"}),
    "explore.census": ("explore.calibration", {}),
    "explore.child": ("explore.campaign.worker", {}),
    "explore.confirm": ("explore.determinism.confirm", {}),
    "explore.crashes.branches": ("explore.crashes.fork", {}),
    "explore.crashes.crash": ("explore.crashes.points", {}),
    "explore.crashes.left": ("explore.crashes.dedupe", {}),
    "explore.crashes.survey": ("explore.crashes.sweep", {}),
    "explore.crashes.tally": ("explore.crashes.results", {}),
    "explore.crashes.trunk": ("explore.crashes.baseline", {}),
    "explore.determinism": ("explore.determinism", {
        "DeterminismReport": "explore.determinism.compare:DeterminismReport", "Divergence": "explore.determinism.compare:Divergence",
        "WorkerError": "explore.determinism.compare:WorkerError", "check_determinism": "explore.determinism.compare:check_determinism",
        "HASH_SEEDS": "explore.determinism.compare:HASH_SEEDS", "ENOUGH": "explore.determinism.compare:ENOUGH",
        "CONTEXT": "explore.determinism.compare:CONTEXT",
    }),
    "explore.digests": ("explore.determinism.worker", {}),
    "explore.divergence": ("explore.determinism.report", {}),
    "explore.drills.conduct": ("explore.drills.runner", {}),
    "explore.drills.judge": ("explore.drills.evaluate", {}),
    "explore.drills.signs": ("explore.drills.expectations", {}),
    "explore.drills.verdicts": ("explore.drills.property_verdicts", {}),
    "explore.endings": ("explore.shrink.resample_tail", {}),
    "explore.episodes": ("explore.nemeses.fault_pairs", {"Episodes": "FaultPairs"}),
    "explore.exchange": ("explore.shrink.swap", {}),
    "explore.generate": ("explore.generate", {
        "LIMPING": 2, "PARTIAL": 6, "STRAGGLING": 6, "SLOW_NETWORK": "explore.nemeses.swarm:SLOW_NETWORK",
    }),
    "explore.idle": ("explore.shrink.idle_actions", {}),
    "explore.immigrants": ("explore.shrink.restarts", {}),
    "explore.leaks": ("explore.determinism.leaks", {}),
    "explore.limping": ("explore.nemeses.slow_disk", {"limping": "inject_slow_disk"}),
    "explore.machine": ("testing.machine", {}),
    "explore.mutations": ("explore.shrink.mutations", {}),
    "explore.novelty": ("explore.campaign.coverage", {}),
    "explore.patience": ("explore.campaign.check_timeout", {}),
    "explore.plans": ("explore.nemeses.plans", {"intents": "draw_intents", "ordered": "sort_steps"}),
    "explore.pointless": ("explore.campaign.preflight", {}),
    "explore.pool": ("explore.arguments", {}),
    "explore.pools": ("explore.campaign.executors", {}),
    "explore.population": ("explore.shrink.evolve", {}),
    "explore.quorums": ("explore.nemeses.quorum_contention", {
        "bare_quorums": "inject_partial_broadcasts", "contention": "plan_contention", "lateness": "draw_lateness",
    }),
    "explore.races": ("explore.nemeses.pause_race", {"Races": "PauseRace", "HALTS": ("pause", "partition")}),
    "explore.relapses": ("explore.nemeses.double_crash", {"Relapses": "DoubleCrash", "relapsing": "pair_crashes"}),
    "explore.results": ("explore.campaign.results", {}),
    "explore.retold": ("explore.annotated_run", {}),
    "explore.rivals": ("explore.nemeses.stale_leader", {"Rivals": "StaleLeader", "DEPOSING": ("partition", "pause", "kill", "power-loss")}),
    "explore.sampling": ("explore.campaign.profiler", {}),
    "explore.saved": ("explore.campaign.regressions", {}),
    "explore.simpler": ("explore.shrink.simplify", {}),
    "explore.size": ("explore.shrink.ordering", {}),
    "explore.sketch": ("explore.shrink.resample", {}),
    "explore.sleepers": ("explore.nemeses.leader_pause", {"Sleepers": "LeaderPause"}),
    "explore.stories": ("explore.shrink.denoise", {}),
    "explore.stragglers": ("explore.nemeses.late_messages", {"stragglers": "inject_late_messages"}),
    "explore.successions": ("explore.nemeses.leader_churn", {
        "Successions": "LeaderChurn", "killpoints": "prefer_killpoints", "CRASHES": "explore.nemeses.double_crash:CRASHES",
    }),
    "explore.trials": ("explore.shrink.runner", {}),
    "orphans": ("stale_schedules", {}),
    "pictures": ("visualize", {}),
    "properties.bags": ("properties.models.unordered_queue", {}),
    "properties.beginnings": ("properties.linearizability.first_invalid_prefix", {}),
    "properties.collecting": ("properties._support.batch_monitor", {"advice": "_retired:advice"}),
    "properties.common": ("properties.invariants.safety", {}),
    "properties.compiled": ("properties.linearizability.compiled.loader", {}),
    "properties.conflict": ("properties.linearizability.specialized.result", {}),
    "properties.constructions": ("properties.linearizability.direct_orders", {}),
    "properties.containers": ("properties.models.queues", {}),
    "properties.counter": ("properties.models.counter", {}),
    "properties.denied": ("properties.linearizability.false_failures", {}),
    "properties.explanation": ("properties.linearizability.explanation", {}),
    "properties.furthest": ("properties.linearizability.longest_prefix", {}),
    "properties.garbage": ("properties._support.gc_control", {}),
    "properties.guard": ("properties.models.user_model", {}),
    "properties.independent": ("properties.models.independent", {}),
    "properties.isolation.circles": ("properties.isolation.explain_cycle", {}),
    "properties.isolation.components": ("properties.isolation.scc", {}),
    "properties.isolation.excerpt": ("properties.isolation.subhistory", {}),
    "properties.isolation.forced": ("properties.isolation.inferred_order", {}),
    "properties.isolation.layers": ("properties.isolation.version_nodes", {}),
    "properties.isolation.legend": ("properties.isolation.explain_transactions", {}),
    "properties.isolation.lists": ("properties.isolation.list_append", {}),
    "properties.isolation.refutations": ("properties.isolation.explain_proof", {}),
    "properties.isolation.registers": ("properties.isolation.rw_register", {}),
    "properties.isolation.schedules": ("properties.isolation.commit_order", {}),
    "properties.isolation.sequence": ("properties.isolation.topological_order", {}),
    "properties.isolation.sights": ("properties.isolation.visibility", {}),
    "properties.kernel": ("properties.linearizability.compiled.search", {}),
    "properties.later": ("properties.linearizability.suffix_model", {}),
    "properties.ledger": ("properties.models.ledger", {}),
    "properties.linearizability": ("properties.linearizability", {
        "Analysis": "properties.linearizability.checker:Analysis", "Linearizable": "properties.linearizability.checker:Linearizable",
        "analyse": "properties.linearizability.checker:analyse", "parts_of": "properties.linearizability.checker:parts_of",
        "DEFAULT_BUDGET": "properties.linearizability.checker:DEFAULT_BUDGET",
        "EXPLAINING": "properties.linearizability.checker:EXPLAINING", "EXPLAINED": "properties.linearizability.checker:EXPLAINED",
        "LONGEST": "properties.linearizability.checker:LONGEST",
    }),
    "properties.locks": ("properties.models.locks", {}),
    "properties.meanwhile": ("properties.invariants.fault_context", {}),
    "properties.monitors": ("properties.linearizability.specialized", {}),
    "properties.monitors.bags": ("properties.linearizability.specialized.unordered_queue", {}),
    "properties.monitors.chains": ("properties.linearizability.specialized.cas_register", {}),
    "properties.monitors.counting": ("properties.linearizability.specialized.counter", {}),
    "properties.monitors.glimpses": ("properties.linearizability.specialized.kv_projection", {}),
    "properties.monitors.growing": ("properties.linearizability.specialized.grow_set", {}),
    "properties.monitors.lifetimes": ("properties.linearizability.specialized.value_intervals", {}),
    "properties.monitors.makers": ("properties.linearizability.specialized.version_matching", {}),
    "properties.monitors.moments": ("properties.linearizability.specialized.interval_trees", {}),
    "properties.monitors.pairs": ("properties.linearizability.specialized.queue_matching", {}),
    "properties.monitors.priorities": ("properties.linearizability.specialized.priority_queue", {}),
    "properties.monitors.queues": ("properties.linearizability.specialized.fifo_queue", {}),
    "properties.monitors.repeated": ("properties.linearizability.specialized.repeated_values", {}),
    "properties.monitors.sets": ("properties.linearizability.specialized.sets", {}),
    "properties.monitors.snapshots": ("properties.linearizability.specialized.multi_register", {}),
    "properties.monitors.stacks": ("properties.linearizability.specialized.stack", {}),
    "properties.monitors.stores": ("properties.linearizability.specialized.kv", {}),
    "properties.monitors.sweeps": ("properties.linearizability.compiled.sweeps", {}),
    "properties.monitors.unheard": ("properties.linearizability.specialized.unwritten_values", {}),
    "properties.monitors.values": ("properties.linearizability.specialized.value_projection", {}),
    "properties.monitors.versions": ("properties.linearizability.specialized.versioned_register", {}),
    "properties.orders": ("properties.linearizability.linearizations", {}),
    "properties.output": ("properties._support.atomic_write", {}),
    "properties.patience": ("properties._support.interruption", {}),
    "properties.prefixes": ("properties.linearizability.string_states", {}),
    "properties.progress": ("properties.linearizability.search_progress", {}),
    "properties.readers.clocks": ("properties.readers.timestamps", {}),
    "properties.readers.completions": ("properties.readers.repair_invocations", {}),
    "properties.readers.elements": ("properties.readers.json_stream", {}),
    "properties.readers.fields": ("properties.readers.field_names", {"refuse_unknown": "_retired:refuse_unknown"}),
    "properties.readers.jepsen": ("properties.readers.jepsen", {"refuse_other_order": "_retired:refuse_other_order"}),
    "properties.readers.late": ("properties.readers.repair_arguments", {}),
    "properties.readers.lines": ("properties.readers.line_index", {}),
    "properties.readers.logs": ("properties.readers.jepsen_log", {}),
    "properties.readers.maps": ("properties.readers.json_records", {}),
    "properties.readers.nameless": ("properties.readers.repair_processes", {}),
    "properties.readers.recorded": ("properties.readers.columns", {}),
    "properties.readers.roles": ("properties.readers.field_roles", {}),
    "properties.readers.shapes": ("properties.readers.edn_fast", {}),
    "properties.readers.spans": ("properties.readers.intervals", {}),
    "properties.readers.tables": ("properties.readers.csv_records", {}),
    "properties.recovery": ("properties.invariants.recovery", {}),
    "properties.registers": ("properties.models.registers", {}),
    "properties.search": ("properties.linearizability.search", {}),
    "properties.selectors": ("properties.invariants.selectors", {}),
    "properties.sets": ("properties.models.sets", {}),
    "properties.steps": ("properties.linearizability.transitions", {}),
    "properties.stores": ("properties.models.kv", {}),
    "properties.stretches": ("properties.linearizability.segments", {}),
    "properties.times": ("properties._support.time_format", {}),
    "properties.versions": ("properties.models.versioned_register", {}),
    "properties.window": ("properties.linearizability.window", {}),
    "properties.witness": ("properties.linearizability.online", {}),
    "properties.workloads.bounds": ("properties.workloads.counter_bounds", {}),
    "properties.workloads.forks": ("properties.workloads.long_fork", {}),
    "properties.workloads.ids": ("properties.workloads.unique_ids", {}),
    "properties.workloads.inserts": ("properties.workloads.sequential", {}),
    "properties.workloads.order": ("properties.workloads.causal_reverse", {}),
    "properties.workloads.sums": ("properties.workloads.counter_final", {}),
    "properties.zones": ("properties.linearizability.specialized.register", {}),
    "real.diary": ("real.event_log", {}),
    "real.gate": ("real.link_filter", {}),
    "real.image": ("real.disk_image", {}),
    "real.line": ("real.control_channel", {}),
    "real.orders": ("real.control_messages", {}),
    "real.service.door": ("real.service.listener", {}),
    "real.service.journal": ("real.service.status_log", {}),
    "real.service.life": ("real.service.lifecycle", {}),
    "real.service.links": ("real.service.peers", {}),
    "real.service.proof": ("real.service.auth", {}),
    "report.bars": ("report.history_data", {}),
    "report.diagram": ("report.spacetime_data", {}),
    "report.past": ("report.causal_past", {}),
    "report.tally": ("report.stats", {}),
    "report.wording": ("report.formatting", {}),
    "sim.aim": ("sim.targeting", {}),
    "sim.asked": ("sim.call_targets", {}),
    "sim.authors": ("sim.user_errors", {}),
    "sim.broadcasts": ("sim.net.broadcasts", {}),
    "sim.burial": ("sim.runtime.teardown", {}),
    "sim.calling": ("sim.operations", {}),
    "sim.capture": ("sim.runtime.capture", {}),
    "sim.chronicle": ("sim.event_log", {}),
    "sim.clock_faults": ("sim.faults.clock", {}),
    "sim.configuration_faults": ("sim.faults.membership", {}),
    "sim.corruption": ("sim.net.corruption", {}),
    "sim.disk_contents": ("sim.disk.digest", {}),
    "sim.disk_faults": ("sim.faults.disk", {}),
    "sim.disk_trouble": ("sim.disk.errors", {}),
    "sim.drive": ("sim.runtime.activation", {}),
    "sim.finalizers": ("sim.runtime.finalizers", {}),
    "sim.interpose.locks": ("sim.interpose.file_locks", {}),
    "sim.interpose.names": ("sim.interpose.dns", {}),
    "sim.interpose.refusals": ("sim.interpose.unsupported", {}),
    "sim.interpose.running": ("sim.interpose.current", {}),
    "sim.interpose.switch": ("sim.interpose.patching", {}),
    "sim.network": ("sim.net.network", {}),
    "sim.pace": ("sim.cpu", {}),
    "sim.packets": ("sim.faults.packet", {}),
    "sim.partition_faults": ("sim.faults.partition", {}),
    "sim.process_faults": ("sim.faults.process", {}),
    "sim.striking": ("sim.injection", {}),
    "sim.task_order": ("sim.runtime.task_order", {}),
    "sim.trio_driver": ("sim.runtime.trio_driver", {}),
    "sim.trio_parts": ("sim.runtime.trio_parts", {"inline_threads": "_retired:inline_threads"}),
    "sim.trio_sockets": ("sim.runtime.trio_sockets", {}),
    "sim.trouble": ("sim.net.link_effects", {}),
    "sim.vocabulary": ("sim.schedule_validation", {}),
    "sim.watchdog": ("sim.runtime.watchdog", {}),
}
"""For each old module: the new module, which may be the same, and the old names that it lacks.

An old name maps to a name in the new module, to `module:name`, or to the value of a constant that is no longer used.
"""

_PREFIX = f"{__package__}."


def _look_up(old: str, name: str) -> Any:
    new, names = MOVED[old]
    target = names.get(name, name)
    if not isinstance(target, str):
        return target
    module, _, attribute = target.rpartition(":")
    if name in names or (new != old and not name.startswith("__")):
        found = import_module(_PREFIX + (module or new))
        if hasattr(found, attribute):
            return getattr(found, attribute)
    elif name == "__all__" and new != old:
        return list(dict.fromkeys([*getattr(import_module(_PREFIX + new), "__all__", ()), *names]))
    raise AttributeError(f"module {_PREFIX + old!r} has no attribute {name!r}")


class _Forwarder(Loader):
    """Gives a module its old names.  `real` loads the module first if it still exists."""

    def __init__(self, real: Loader | None) -> None:
        self._real = real

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__.removeprefix(_PREFIX)
        vars(module)["__getattr__"] = lambda name: _look_up(old, name)
        if self._real is not None and module.__spec__ is not None:
            module.__loader__ = module.__spec__.loader = self._real
            self._real.exec_module(module)
            if hasattr(module, "__all__"):  # for `import *`
                vars(module)["__all__"] = list(dict.fromkeys([*module.__all__, *MOVED[old][1]]))


class _Finder(MetaPathFinder):
    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        old = fullname.removeprefix(_PREFIX)
        if old == fullname or old not in MOVED:
            return None
        if MOVED[old][0] != old:
            return ModuleSpec(fullname, _Forwarder(None), is_package=any(other.startswith(f"{old}.") for other in MOVED))
        for finder in sys.meta_path:
            spec = None if isinstance(finder, _Finder) else finder.find_spec(fullname, path, target)
            if spec is not None:
                spec.loader = _Forwarder(spec.loader)
                return spec
        return None


def install() -> None:
    """Add the finder for old paths.  It comes first, because it also adds old names to modules that have stayed."""
    sys.meta_path.insert(0, _Finder())
