"""Keep the import paths and names of released versions working after their code has moved.

An old module path imports as a small module that forwards to the new one, so every class keeps a single identity.  No warning is raised,
because that would break projects that turn warnings into errors.  Type checkers and `mock.patch` do not see through the forwarding.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from functools import partial
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

__all__ = ["MOVED", "UNLISTED", "install"]

MOVED: Mapping[str, tuple[str, Mapping[str, object]]] = {
    "checking.advice": (
        "checking.hints",
        {
            "advised": "add_unwritten_value_hint",
            "begun": "add_initial_value_hint",
            "but": "append_hint",
            "doubted": "add_shared_client_hint",
            "mistyped": "add_type_mismatch_hint",
            "overlooked": "add_ignored_data_hint",
            "unanswered": "add_missing_result_hint",
            "unread": "add_counter_result_hint",
        },
    ),
    "checking.catalog": ("checking.catalog", {"slips": "find_typos"}),
    "checking.earliest": ("checking.first_violation", {"at_first": "narrow_to_first_violation"}),
    "checking.examined": ("checking.runner", {}),
    "checking.own": ("checking.user_models", {"own_model": "load_user_model"}),
    "checking.question": ("checking.request", {"spelled": "format_option"}),
    "checking.spellings": (
        "checking.normalize",
        {
            "asked_by_key": "add_read_keys",
            "drained": "convert_drains",
            "grown": "expand_transactions",
            "in_small_letters": "lowercase_functions",
            "named": "convert_named_arguments",
            "paired": "nest_cas_triples",
            "translated": "rename_synonyms",
            "unlabelled": "relabel_transactions",
            "unversioned": "strip_versions",
        },
    ),
    "checking.tested": ("checking.vacuity", {"tested": "reject_vacuous", "too_short": "reject_short_history"}),
    "cli.arguments": ("cli.arguments", {"UNREAD": "BROKEN_PIPE"}),
    "cli.child": ("cli.check", {"in_child": "run_in_child"}),
    "cli.console": (
        "cli.console",
        {
            "Pulse": "ProgressLog",
            "as_plain": "verdict_to_dict",
            "code_of": "exit_code_for",
            "open_aside": "bind_stderr",
            "telling": "report_slow_checks",
        },
    ),
    "cli.errors": ("errors", {}),
    "cli.gather": ("cli.explore_results", {"gather": "run_into_results"}),
    "cli.heartbeat": ("cli.heartbeat", {"patient": "watch_progress"}),
    "cli.piped": ("cli.stdin", {"on_disk": "spool_stdin"}),
    "cli.reading": ("cli.read_progress", {"Reading": "ReadProgress"}),
    "cli.scenarios": ("cli.scenarios", {"sound_scenario": "load_valid_scenario"}),
    "cli.shrink": ("cli.shrink", {"followed": "shrinker_with_progress"}),
    "cli.workers": ("cli.batches", {"ROW": "BATCH_SIZE"}),
    "explore.alarm": ("explore.campaign.sampling_timer", {"ticking": "sample_main_thread"}),
    "explore.arming": ("explore.shrink.arming", {"armed_late": "arm_late"}),
    "explore.batch": ("explore.campaign.batch", {"Failed": "CampaignFailure"}),
    "explore.bridges": ("explore.nemeses.bridge_restart", {"bridging": "plan_bridge_restarts"}),
    "explore.bursts": ("explore.nemeses.bursts", {"bursting": "group_calls", "crowded": "add_burst_noise"}),
    "explore.census": (
        "explore.calibration",
        {
            "Crossing": "InjectionPoint",
            "Replacement": "FailoverMeasurement",
            "crossed": "injection_point_hits",
            "replacement": "measure_failover",
            "watch": "collect_injection_points",
        },
    ),
    "explore.child": ("_retired", {"main": "answer_batches"}),
    "explore.confirm": ("explore.determinism.confirm", {}),
    "explore.crashes.branches": ("explore.crashes.fork", {"Branches": "ForkPool", "possible": "fork_is_safe"}),
    "explore.crashes.crash": ("explore.crashes.points", {"Outcome": "CrashOutcome", "injected": "crash_action"}),
    "explore.crashes.left": (
        "explore.crashes.dedupe",
        {
            "Promises": "AcknowledgementCounter",
            "Remains": "CoveredStates",
            "Turns": "RepeatFilter",
        },
    ),
    "explore.crashes.script": ("explore.crashes.script", {"scripted": "load_script", "Check": "ScriptCheck"}),
    "explore.crashes.survey": (
        "explore.crashes.sweep",
        {
            "Crossed": "BoundaryCount",
            "Plan": "SweepPlan",
            "Survey": "CrashSweep",
            "judged": "make_crash_outcome",
            "thinned": "sample_crashes",
        },
    ),
    "explore.crashes.tally": (
        "explore.crashes.results",
        {
            "Kept": "SweepState",
            "KeptError": "SweepStateError",
            "Tally": "SweepTally",
            "Violation": "SweepViolation",
            "keep": "save_sweep_state",
            "kept": "load_sweep_state",
        },
    ),
    "explore.crashes.trunk": ("explore.crashes.baseline", {"Trunk": "BaselineRun"}),
    "explore.crashes.worker": (
        "explore.campaign.sweep_jobs",
        {
            "Asked": "SweepRequest",
            "Begun": "SweepStarted",
            "Told": "CrashFinished",
            "Broken": "_retired:SweepFailed",
            "Ended": "_retired:SweepFinished",
            "Message": "_retired:Message",
            "decode": "_retired:decode",
            "serve": "_retired:serve_sweep",
        },
    ),
    "explore.determinism": (
        "explore.determinism",
        {
            "DeterminismReport": "explore.determinism.compare:DeterminismReport",
            "Divergence": "explore.determinism.compare:Divergence",
            "WorkerError": "explore.determinism.compare:DeterminismWorkerError",
            "check_determinism": "explore.determinism.compare:check_determinism",
            "HASH_SEEDS": "explore.determinism.compare:HASH_SEEDS",
            "ENOUGH": "explore.determinism.compare:ENOUGH",
            "CONTEXT": "explore.determinism.compare:CONTEXT",
        },
    ),
    "explore.digests": ("explore.determinism.job", {"Answer": "ScheduleResult", "main": "_retired:answer_digests"}),
    "explore.divergence": ("explore.determinism.report", {}),
    "explore.drills.conduct": ("explore.drills.runner", {}),
    "explore.drills.drill": ("explore.drills.drill", {"staged": "resolve_drill_scenario", "chosen": "select_drills"}),
    "explore.drills.judge": ("explore.drills.evaluate", {}),
    "explore.drills.signs": ("explore.drills.expectations", {}),
    "explore.drills.verdicts": ("explore.drills.property_verdicts", {}),
    "explore.endings": ("explore.shrink.resample_tail", {"ending": "draw_tail"}),
    "explore.episodes": ("explore.nemeses.fault_pairs", {"Episodes": "FaultPairs"}),
    "explore.exchange": ("explore.shrink.swap", {"redrawn": "redraw_action", "reorderings": "_retired_candidates:reorderings"}),
    "explore.finding": (
        "explore.findings.finding",
        {
            "being_shrunk": "format_saved_notice",
            "found": "shrink_and_save",
            "limit": "read_shrink_limit",
            "expected": "explore.campaign.coverage:make_empty_tally",
            "next_step": "explore.storage.schedule_files:next_step",
            "STEP": "explore.storage.schedule_files:STEP",
            "UNSHRUNK": "UNSHRUNK",
            "file_name": "file_name",
            "save": "save",
        },
    ),
    "explore.generate": (
        "explore.generate",
        {
            "Draft": "_retired_drafts:Draft",
            "Traits": "_retired_drafts:Traits",
            "crossings": "_retired_drafts:find_injection_points",
            "LIMPING": 2,
            "PARTIAL": 6,
            "STRAGGLING": 6,
            "SLOW_NETWORK": "explore.nemeses.swarm:SLOW_NETWORK",
            "contended": "explore.shrink.restarts:generate_contention",
            "contends": "explore.shrink.restarts:has_quorum_contention",
            "replacements": "_retired_drafts:find_failover",
            "pooled": "draw_argument",
        },
    ),
    "explore.idle": ("explore.shrink.idle_actions", {}),
    "explore.immigrants": ("explore.shrink.restarts", {"contenders": "generate_contention_prefix", "generated": "generate_prefix"}),
    "explore.leaks": ("explore.determinism.leaks", {}),
    "explore.limping": ("explore.nemeses.slow_disk", {"limping": "inject_slow_disk"}),
    "explore.machine": ("testing.machine", {}),
    "explore.mutations": ("explore.shrink.mutations", {"denoised": "mutate_without_noise", "mutated": "mutate_schedule"}),
    "explore.novelty": ("explore.campaign.coverage", {}),
    "explore.options": ("explore.support.options", {"Options": "ExploreOptions"}),
    "explore.patience": (
        "explore.campaign.check_timeout",
        {
            "Patience": "CheckTimer",
            "listening": "monitor_checks",
            "longest": "check_time_limit",
        },
    ),
    "explore.plans": ("explore.nemeses.plans", {"intents": "draw_intents", "ordered": "sort_steps"}),
    "explore.pointless": ("explore.campaign.preflight", {"pointless": "preflight_warnings"}),
    "explore.pool": ("explore.inspection.arguments", {}),
    "explore.pools": ("explore.campaign.executors", {}),
    "explore.population": ("explore.shrink.evolve", {}),
    "explore.quorums": (
        "explore.nemeses.quorum_contention",
        {
            "bare_quorums": "inject_partial_broadcasts",
            "contention": "plan_contention",
            "lateness": "draw_lateness",
        },
    ),
    "explore.races": ("explore.nemeses.pause_race", {"Races": "PauseRace", "HALTS": ("pause", "partition")}),
    "explore.relapses": ("explore.nemeses.double_crash", {"Relapses": "DoubleCrash", "relapsing": "pair_crashes"}),
    "explore.results": ("explore.campaign.results", {}),
    "explore.retold": ("explore.explain.annotate", {"retold": "annotate_run"}),
    "explore.rivals": ("explore.nemeses.stale_leader", {"Rivals": "StaleLeader", "DEPOSING": ("partition", "pause", "kill", "power-loss")}),
    "explore.sampling": ("explore.campaign.profiler", {}),
    "explore.saved": ("explore.findings.regressions", {"Saved": "SavedFailure"}),
    "explore.simpler": (
        "explore.shrink.simplify",
        {
            "lulls": "_retired_candidates:gaps_between_events",
            "moved": "move_action",
            "pinned": "arm_at_injection",
            "renumbered": "renumber_unique",
            "stretched": "scale_duration",
            "without_life": "without_crash",
        },
    ),
    "explore.size": ("explore.shrink.ordering", {"noisy": "has_noise"}),
    "explore.sketch": (
        "explore.shrink.resample",
        {
            "Blow": "InjectedFault",
            "far_apart": "_retired_candidates:draw_spaced_faults",
            "sketch": "resample_schedule",
            "losses": "_retired_candidates:torn_write_candidates",
            "probe": "_retired_candidates:repeat_decisive_call",
        },
    ),
    "explore.sleepers": ("explore.nemeses.leader_pause", {"Sleepers": "LeaderPause"}),
    "explore.stories": (
        "explore.shrink.denoise",
        {
            "other_moments": "shift_all_actions",
            "other_times": "shift_one_action",
            "quiet": "without_noise",
            "slowed": "add_slow_component",
            "troubled": "disturb_calls",
        },
    ),
    "explore.stragglers": ("explore.nemeses.late_messages", {"stragglers": "inject_late_messages"}),
    "explore.successions": (
        "explore.nemeses.leader_churn",
        {
            "Successions": "LeaderChurn",
            "killpoints": "prefer_killpoints",
            "CRASHES": "explore.nemeses.double_crash:CRASHES",
        },
    ),
    "explore.trials": ("explore.shrink.runner", {"Spent": "BudgetSpent", "Trials": "CandidateRunner"}),
    "model.civictrust.administration": ("model.civictrust.administration", {"Administered": "AdministeredNode"}),
    "model.civictrust.checkpoint": ("model.civictrust.checkpoint", {"Standing": "DocumentCounts"}),
    "model.civictrust.command.errors": (
        "model.civictrust.command.errors",
        {
            "NobodyKnowsError": "UnknownOutcomeError",
            "sentence_of": "describe_expected_error",
        },
    ),
    "model.civictrust.disk_errors": ("model.civictrust.disk_errors", {"disk_trouble": "describe_disk_error"}),
    "model.civictrust.drills.looks": (
        "model.civictrust.drills.looks",
        {
            "agreed_since": "find_convergence_time",
            "contradictions": "count_conflicting_requests",
        },
    ),
    "model.civictrust.drills.signs": ("model.civictrust.drills.signs", {"polled": "replies_by_node"}),
    "model.civictrust.health": ("model.civictrust.health", {"agrees": "clock_is_in_sync"}),
    "model.raft.leading": ("model.raft.leading", {"Leading": "LeaderRole"}),
    "model.raft.membership": ("model.raft.membership", {"changed_members": "apply_member_change"}),
    "model.raft.performer": ("model.raft.performer", {"Performer": "EffectRunner"}),
    "model.shardex.cells": ("model.shardex.cells", {"into_cells": "cluster_into_cells"}),
    "model.shardex.importing": ("model.shardex.importing", {"Told": "ReadProgress"}),
    "model.shardex.index": ("model.shardex.index", {"explained": "explain_os_error"}),
    "model.shardex.invariants": (
        "model.shardex.invariants",
        {
            "vector_of": "make_posting_vector",
            "looks": "get_search_results",
            "cleared": "get_cleared_document",
        },
    ),
    "model.shardex.lock": ("model.shardex.lock", {"left_behind": "read_crashed_activity"}),
    "model.shardex.postings": ("model.shardex.postings", {"document_of": "join_document_id", "keys_of": "pack_posting_keys"}),
    "model.shardex.scenario": ("model.shardex.scenario", {"opened": "open_or_recover", "told": "observe_publish_phase"}),
    "model.statehouse.engine": ("model.statehouse.engine", {"Told": "CommitCallback"}),
    "model.statehouse.grpc_channel": ("model.statehouse.grpc_channel", {"request_block": "encode_request_headers"}),
    "model.statehouse.grpc_http2": ("model.statehouse.grpc_http2", {"Away": "GoAway", "fields_block": "encode_header_block"}),
    "model.statehouse.grpc_status": (
        "model.statehouse.grpc_status",
        {
            "timeout_field": "format_grpc_timeout",
            "trailers_of": "build_trailers",
        },
    ),
    "model.statehouse.invariants": (
        "model.statehouse.invariants",
        {
            "audited": "get_audit_result",
            "all_seen": "iterate_seen_versions",
            "transaction_of": "get_write_argument",
        },
    ),
    "model.statehouse.messages": ("model.statehouse.messages", {"as_read": "round_trip_value"}),
    "model.statehouse.records": ("model.statehouse.records", {"event_of": "build_replay_event", "state_of": "decode_cell"}),
    "model.statehouse.scenario": (
        "model.statehouse.scenario",
        {
            "connected": "get_statehouse_client",
            "refusals": "translate_client_errors",
            "number_in": "get_writer_number",
        },
    ),
    "model.wal": ("model.wal", {"files_of": "list_log_files"}),
    "model.wal.file": ("model.wal.file", {"files_of": "list_log_files"}),
    "model.wal.ordinary": ("model.wal.ordinary", {"replace_ordinary": "replace_file_atomically"}),
    "model.wal.planted": ("model.wal.planted", {"Patient": "IgnoresFsyncErrors", "Unsettled": "SkipsSpareSync"}),
    "model.wal.reading": ("model.wal.reading", {"segments_among": "parse_segment_names"}),
    "model.wal.segment": ("model.wal.segment", {"seed_of": "compute_epoch_seed"}),
    "orphans": ("pytest_plugin.stale_schedules", {}),
    "pictures": ("visualize", {}),
    "properties.bags": ("properties.models.unordered_queue", {}),
    "properties.beginnings": (
        "properties.linearizability.first_invalid_prefix",
        {
            "first_wrong": "find_first_invalid_event",
            "until": "history_prefix",
        },
    ),
    "properties.collecting": (
        "properties.batch_monitor",
        {
            "advice": "_retired:advice",
            "Collecting": "BatchMonitor",
            "Judging": "BatchProperty",
            "UNFIT": "MODEL_MISMATCH_ERRORS",
            "advised": "add_scenario_advice",
        },
    ),
    "properties.common": ("properties.invariants.safety", {}),
    "properties.compiled": ("properties.linearizability.compiled.loader", {"compiled": "start_compiled_search"}),
    "properties.conflict": ("properties.linearizability.specialized.result", {}),
    "properties.consistency.accesses": (
        "properties.consistency.accesses",
        {
            "Registers": "RegisterAccesses",
            "registers": "extract_accesses",
            "told": "format_noted_operations",
        },
    ),
    "properties.consistency.nodes": (
        "properties.consistency.nodes",
        {
            "List": "ListOrder",
            "Node": "SessionNode",
            "appended": "infer_list_orders",
            "of_registers": "register_nodes",
            "of_transactions": "build_transaction_nodes",
        },
    ),
    "properties.constructions": (
        "properties.linearizability.direct_orders",
        {
            "constructed": "construct_linearization",
            "explains": "is_linearization",
            "never": "never_expired",
        },
    ),
    "properties.containers": ("properties.models.queues", {}),
    "properties.counter": ("properties.models.counter", {}),
    "properties.denied": ("properties.linearizability.false_failures", {"denied": "false_failure_hint"}),
    "properties.explanation": (
        "properties.linearizability.explanation",
        {
            "Explanation": "ViolationExplanation",
            "aligned": "align_columns",
            "reasons": "explain_candidates",
        },
    ),
    "properties.furthest": ("properties.linearizability.longest_prefix", {"furthest": "find_longest_prefix"}),
    "properties.garbage": ("properties._support.gc_control", {"settled": "gc_frozen", "uncollected": "gc_disabled"}),
    "properties.guard": (
        "properties.models.user_model",
        {
            "guarded": "guard_specification",
            "misfit": "find_unusable_value",
            "with_outcomes": "check_outcome_types",
        },
    ),
    "properties.history": (
        "properties.history",
        {
            "Rules": "HistoryValidator",
            "same": "equal_with_types",
            "typed": "normalize_event",
            "spelled": "safe_repr",
        },
    ),
    "properties.independent": ("properties.models.independent", {"keyed": "is_keyed_history"}),
    "properties.isolation.anomalies": (
        "properties.isolation.anomalies",
        {
            "Findings": "AnomalyCollector",
            "Why": "EdgeExplanation",
            "meaning": "describe_anomaly_kind",
        },
    ),
    "properties.isolation.arbitration": ("properties.isolation.arbitration", {"BEGINNING": "INITIAL_WRITER", "path": "find_shortest_path"}),
    "properties.isolation.circles": (
        "properties.isolation.explain_cycle",
        {
            "in_time": "explain_time_edge",
            "in_words": "build_cycle_anomaly",
            "reasons": "format_steps",
            "summary": "summarize_anomaly",
        },
    ),
    "properties.isolation.components": ("properties.isolation.scc", {}),
    "properties.isolation.cycles": ("properties.isolation.cycles", {"cycles": "classify_cycles"}),
    "properties.isolation.excerpt": ("properties.isolation.subhistory", {"Excerpt": "Subhistory"}),
    "properties.isolation.forced": ("properties.isolation.inferred_order", {"Forced": "ForcedEdges"}),
    "properties.isolation.layers": ("properties.isolation.version_nodes", {"Layers": "VersionNodes"}),
    "properties.isolation.legend": (
        "properties.isolation.explain_transactions",
        {
            "introduced": "format_legend_line",
            "legend": "format_legend",
            "mentioned": "add_txn_positions",
            "named": "format_txn_name",
            "shown": "format_txn_value",
        },
    ),
    "properties.isolation.levels": ("properties.isolation.levels", {"implied": "implied_anomalies"}),
    "properties.isolation.lists": ("properties.isolation.list_append", {"Lists": "ListAppendHistory", "of_others": "strip_own_appends"}),
    "properties.isolation.refutations": ("properties.isolation.explain_proof", {"refutation": "explain_refutation"}),
    "properties.isolation.registers": ("properties.isolation.rw_register", {"Registers": "RegisterHistory"}),
    "properties.isolation.schedules": ("properties.isolation.commit_order", {"Promise": "LevelSpec", "Schedule": "CommitOrderSearch"}),
    "properties.isolation.sequence": ("properties.isolation.topological_order", {"Sequence": "TopologicalOrder"}),
    "properties.isolation.sights": ("properties.isolation.visibility", {"Sights": "VisibilitySearch"}),
    "properties.isolation.weak": ("properties.isolation.weak", {"Commits": "CommitIndex"}),
    "properties.kernel": ("properties.linearizability.compiled.search", {"Memory": "SearchArrays"}),
    "properties.later": ("properties.linearizability.suffix_model", {"Later": "SuffixModel"}),
    "properties.ledger": ("properties.models.ledger", {"Entry": "LedgerEntry"}),
    "properties.linearizability": (
        "properties.linearizability",
        {
            "Analysis": "properties.linearizability.checker:LinearizabilityAnalysis",
            "Linearizable": "properties.linearizability.checker:Linearizable",
            "analyse": "properties.linearizability.checker:analyse",
            "parts_of": "properties.linearizability.checker:parts_of",
            "DEFAULT_BUDGET": "properties.linearizability.checker:DEFAULT_BUDGET",
            "EXPLAINING": "properties.linearizability.checker:EXPLAINING",
            "EXPLAINED": "properties.linearizability.checker:EXPLAINED",
            "LONGEST": "properties.linearizability.checker:LONGEST",
        },
    ),
    "properties.locks": ("properties.models.locks", {"owned_by_process": "fill_in_lock_clients"}),
    "properties.meanwhile": ("properties.invariants.fault_context", {"Meanwhile": "FaultContext"}),
    "properties.monitors": ("properties.linearizability.specialized", {}),
    "properties.monitors.bags": ("properties.linearizability.specialized.unordered_queue", {}),
    "properties.monitors.chains": ("properties.linearizability.specialized.cas_register", {}),
    "properties.monitors.counting": ("properties.linearizability.specialized.counter", {}),
    "properties.monitors.glimpses": (
        "properties.linearizability.specialized.kv_projection",
        {
            "Glimpse": "ProjectedKey",
            "Glimpses": "KeyConflictBuilder",
            "apart": "split_into_writes",
        },
    ),
    "properties.monitors.growing": ("properties.linearizability.specialized.grow_set", {}),
    "properties.monitors.lifetimes": (
        "properties.linearizability.specialized.value_intervals",
        {
            "covering": "find_minimal_cover",
            "uncovered": "find_gaps",
        },
    ),
    "properties.monitors.makers": ("properties.linearizability.specialized.version_matching", {"without_maker": "find_unmatched_versions"}),
    "properties.monitors.moments": ("properties.linearizability.specialized.interval_trees", {"Coverage": "CoverageTree"}),
    "properties.monitors.pairs": ("properties.linearizability.specialized.queue_matching", {"Pairs": "QueueMatcher"}),
    "properties.monitors.priorities": (
        "properties.linearizability.specialized.priority_queue",
        {
            "disappointed": "find_invalid_poll",
            "first_disappointed": "sweep_for_invalid_poll",
        },
    ),
    "properties.monitors.queues": ("properties.linearizability.specialized.fifo_queue", {}),
    "properties.monitors.repeated": ("properties.linearizability.specialized.repeated_values", {"refuted": "refute_by_projection"}),
    "properties.monitors.sets": ("properties.linearizability.specialized.sets", {}),
    "properties.monitors.snapshots": ("properties.linearizability.specialized.multi_register", {"unwritten": "find_unwritten_reads"}),
    "properties.monitors.stacks": ("properties.linearizability.specialized.stack", {}),
    "properties.monitors.stores": ("properties.linearizability.specialized.kv", {}),
    "properties.monitors.sweeps": ("properties.linearizability.compiled.sweeps", {"disappointed": "find_invalid_poll"}),
    "properties.monitors.unheard": (
        "properties.linearizability.specialized.unwritten_values",
        {
            "unheard": "find_unwritten_value",
            "unwritten": "unwritten_value_conflict",
        },
    ),
    "properties.monitors.values": ("properties.linearizability.specialized.value_projection", {"understood": "are_container_operations"}),
    "properties.monitors.versions": ("properties.linearizability.specialized.versioned_register", {}),
    "properties.orders": ("properties.linearizability.linearizations", {}),
    "properties.output": ("properties._support.atomic_write", {"write_whole": "write_atomically"}),
    "properties.patience": (
        "properties._support.interruption",
        {
            "Judgement": "CheckScope",
            "Listener": "CheckListener",
            "watching": "check_watcher",
        },
    ),
    "properties.prefixes": ("properties.models.string_states", {}),
    "properties.progress": (
        "properties.linearizability.search_progress",
        {
            "Progress": "SearchProgress",
            "advice_on": "suggest_search_hints",
        },
    ),
    "properties.readers.clocks": ("properties.readers.timestamps", {}),
    "properties.readers.completions": ("properties.readers.repair_invocations", {"begin_early": "insert_invocations"}),
    "properties.readers.elements": ("properties.readers.json_stream", {}),
    "properties.readers.events": ("properties.readers.events", {"Events": "EventTranslator", "Plan": "TranslationPlan"}),
    "properties.readers.fields": (
        "properties.readers.field_names",
        {
            "refuse_unknown": "_retired:refuse_unknown",
            "ASKING": "QUERY_FUNCTIONS",
            "Bystanders": "UnknownEdnFields",
            "LOOKED_AT": "SNIFF_BYTES",
            "Strangers": "UnknownFields",
            "simple": "normalize_field_name",
        },
    ),
    "properties.readers.jepsen": (
        "properties.readers.jepsen",
        {
            "refuse_other_order": "_retired:refuse_other_order",
            "no_time": "invalid_time_message",
            "take": "add_operation_map",
        },
    ),
    "properties.readers.jsonl": ("properties.readers.jsonl", {"looks_like_ours": "has_native_header", "plain": "to_json_value"}),
    "properties.readers.late": ("properties.readers.repair_arguments", {"GIVING": "NEEDS_ARGUMENT"}),
    "properties.readers.lines": ("properties.readers.line_index", {}),
    "properties.readers.logs": ("properties.readers.jepsen_log", {}),
    "properties.readers.maps": ("properties.readers.json_records", {"Records": "RecordSource"}),
    "properties.readers.nameless": ("properties.readers.repair_processes", {"Nameless": "SyntheticProcesses"}),
    "properties.readers.recorded": ("properties.readers.columns", {"Recorded": "ColumnHistory"}),
    "properties.readers.roles": (
        "properties.readers.field_roles",
        {
            "endings": "parse_outcome",
            "Layout": "FieldLayout",
            "no_time": "invalid_time_message",
            "dated": "parse_iso_date",
        },
    ),
    "properties.readers.shapes": ("properties.readers.edn_fast", {}),
    "properties.readers.spans": ("properties.readers.intervals", {"Span": "IntervalRecord", "Records": "IntervalSource"}),
    "properties.readers.streams": ("properties.readers.streams", {"unpacked": "wrap_decompressed"}),
    "properties.readers.tables": ("properties.readers.csv_records", {"Header": "CsvHeader", "Table": "CsvTable"}),
    "properties.readers.values": ("properties.readers.values", {"error_told": "merge_error", "tells_more": "has_partial_result"}),
    "properties.recovery": ("properties.invariants.recovery", {}),
    "properties.registers": ("properties.models.registers", {}),
    "properties.search": (
        "properties.linearizability.search",
        {
            "Deepest": "PartialLinearization",
            "Memory": "CacheLimit",
            "Search": "LinearizationSearch",
        },
    ),
    "properties.selectors": (
        "properties.invariants.selectors",
        {
            "excused": "exemption_reason",
            "listed": "format_items",
            "shown": "selector_name",
        },
    ),
    "properties.sets": ("properties.models.sets", {"twice": "first_repeated_element"}),
    "properties.steps": ("properties.linearizability.transitions", {"Steps": "TransitionTable", "closed": "enumerate_states"}),
    "properties.stores": ("properties.models.kv", {}),
    "properties.stretches": ("properties.linearizability.segments", {"Stretches": "SegmentChecker"}),
    "properties.times": (
        "properties._support.time_format",
        {
            "moment": "format_timestamp",
            "moments": "format_time_pairs",
            "spans": "format_intervals",
            "tells": "mentions_time",
            "timed": "has_timestamps",
        },
    ),
    "properties.verdict": ("properties.verdict", {"SAID": "STATUS_PHRASES"}),
    "properties.versions": ("properties.models.versioned_register", {}),
    "properties.window": ("properties.linearizability.window", {}),
    "properties.witness": ("properties.linearizability.online", {"Fate": "WitnessStatus", "Witness": "OnlineLinearization"}),
    "properties.workloads.bounds": ("properties.workloads.counter_bounds", {}),
    "properties.workloads.findings": (
        "properties.workloads.findings",
        {
            "began": "describe_invocation",
            "counted": "count_noun",
            "ended": "describe_completion",
            "join_with_and": "properties._support.phrases:join_with_and",
"listed": "properties._support.phrases:join_with_and",
            "TOLD": "MAX_DESCRIBED",
        },
    ),
    "properties.workloads.forks": ("properties.workloads.long_fork", {}),
    "properties.workloads.ids": ("properties.workloads.unique_ids", {}),
    "properties.workloads.inserts": ("properties.workloads.sequential", {}),
    "properties.workloads.kafka.logs": ("properties.workloads.kafka.logs", {"Log": "PartitionLog", "named": "describe_message"}),
    "properties.workloads.kafka.messages": (
        "properties.workloads.kafka.messages",
        {
            "asks": "has_poll",
            "assigned": "parse_assignment",
            "checked": "validate_messages",
            "polled": "parse_polls",
            "sent": "parse_sends",
        },
    ),
    "properties.workloads.losses": ("properties.workloads.losses", {"Loss": "ElementLoss"}),
    "properties.workloads.order": ("properties.workloads.causal_reverse", {}),
    "properties.workloads.shapes": (
        "properties.workloads.shapes",
        {
            "collection": "result_elements",
            "malformed": "malformed_error",
            "mapping": "as_mapping",
            "whole": "as_integer",
        },
    ),
    "properties.workloads.sums": ("properties.workloads.counter_final", {}),
    "properties.writers.export": ("properties.writers.export", {"renumbered": "renumbering_notes", "unseen": "common_loss_notes"}),
    "properties.zones": ("properties.linearizability.specialized.register", {"in_its_time": "add_context_writes"}),
    "real.clients": ("real.clients", {"Desk": "ClientRunner", "OwnLine": "LocalChannel"}),
    "real.clock": ("real.clock", {"MachineClock": "RealMachineClock"}),
    "real.diary": ("real.event_log", {"Diary": "RealEventLog"}),
    "real.gate": ("real.link_filter", {"Gate": "LinkFilter"}),
    "real.host": ("real.host", {"Identity": "RealHostConfig", "Parcel": "TransportMessage"}),
    "real.image": ("real.disk_image", {}),
    "real.line": (
        "real.control_channel",
        {
            "Crossing": "BoundaryHit",
            "Happening": "HostEvent",
            "Line": "ControlChannel",
            "ProcessLine": "ProcessChannel",
            "happening": "make_host_event",
        },
    ),
    "real.orders": ("real.control_messages", {"Armed": "ArmedPoints", "Told": "ExternalMessage"}),
    "real.service.background": ("real.service.background", {"holder": "find_lock_holder"}),
    "real.service.client": ("real.service.client", {"Connection": "ServiceConnection"}),
    "real.service.clock": ("real.service.clock", {"written": "format_utc_time"}),
    "real.service.door": ("real.service.listener", {"Door": "ServiceListener", "Rules": "AccessRules"}),
    "real.service.host": ("real.service.host", {"Identity": "ServiceConfig"}),
    "real.service.journal": ("real.service.status_log", {"Journal": "StatusLog"}),
    "real.service.life": ("real.service.lifecycle", {"live": "run_service"}),
    "real.service.links": ("real.service.peers", {"Cluster": "ClusterConfig", "Links": "PeerConnections"}),
    "real.service.proof": ("real.service.auth", {"greeting_of": "make_greeting"}),
    "real.wire": ("real.wire", {"Frames": "PickleFrameDecoder"}),
    "report.bars": ("report.diagrams.history_data", {"Drawn": "EncodedOrder"}),
    "report.campaign": ("report.campaigns.campaign", {"Group": "FailureGroup"}),
    "report.causal_past": ("_retired_past", {}),
    "report.failures.causal_past": ("_retired_past", {}),
    "report.checked": ("report.campaigns.checked", {}),
    "report.crash_report": ("report.failures.crash_report", {}),
    "report.crashes": ("report.campaigns.crashes", {}),
    "report.cycles": ("report.diagrams.cycles", {}),
    "report.diagram": ("report.diagrams.spacetime_data", {"Table": "SpacetimeTable"}),
    "report.drill": ("report.drills.result", {"Call": "DrillCall", "Check": "DrillCheck", "Lane": "DrillLane", "Moment": "TimelineEntry"}),
    "report.drill_journal": ("report.drills.journal", {}),
    "report.drill_page": ("report.drills.page", {}),
    "report.drill_text": ("report.drills.text", {"took": "format_drill_seconds"}),
    "report.history": ("report.diagrams.history", {}),
    "report.history_data": ("report.diagrams.history_data", {}),
    "report.hosts": ("report.hosts", {"HostState": "TracedHostState", "Span": "LaneSpan"}),
    "report.incidents": ("report.diagrams.incidents", {}),
    "report.lanes": ("report.diagrams.lanes", {}),
    "report.layout": ("report.diagrams.layout", {"Layout": "DiagramLayout"}),
    "report.page": ("report.page", {"framed": "wrap_in_iframe", "safe": "escape_html"}),
    "report.past": ("_retired_past", {}),
    "report.race_html": ("report.failures.race_html", {}),
    "report.races": ("report.failures.races", {}),
    "report.shared_state": ("report.failures.shared_state", {}),
    "report.spacetime": ("report.diagrams.spacetime", {}),
    "report.spacetime_data": ("report.diagrams.spacetime_data", {}),
    "report.statements": ("report.failures.statements", {}),
    "report.stats": ("report.campaigns.stats", {}),
    "report.summary": ("report.campaigns.summary", {}),
    "report.tally": ("report.campaigns.stats", {}),
    "report.text": ("report.text", {"CALMED": "RECOVERY_LABEL", "deeds": "describe_action_effects"}),
    "report.threaded_code": ("report.campaigns.threaded_code", {}),
    "report.verdicts": ("report.verdicts", {"indented": "indent_lines"}),
    "report.wording": ("report.formatting", {"counted": "format_count", "scheduled": "format_action_time"}),
    "sim.aim": ("sim.injecting.targeting", {"Armed": "ArmedFault"}),
    "sim.asked": ("sim.execution.call_targets", {"Sendings": "ClientSendTrace", "asked": "find_call_targets"}),
    "sim.authors": ("sim.base.user_errors", {"at": "format_location", "told": "describe_user_error"}),
    "sim.broadcasts": ("sim.net.broadcasts", {"fate": "decide_broadcast"}),
    "sim.burial": ("sim.control.teardown", {"bury": "tear_down_programs"}),
    "sim.calling": ("sim.execution.operations", {"carry_out": "execute_operation"}),
    "sim.capture": ("sim.control.capture", {}),
    "sim.chronicle": ("sim.recording.event_log", {}),
    "sim.clock": ("sim.devices.clock", {}),
    "sim.clock_faults": ("sim.faults.clock", {}),
    "sim.codec": ("sim.codec", {"line_of": "locate_field"}),
    "sim.configuration_faults": ("sim.faults.membership", {}),
    "sim.corruption": ("sim.net.corruption", {"corrupted": "corrupt_value"}),
    "sim.digest": ("sim.recording.digest", {"canonical": "encode_detail"}),
    "sim.disk_contents": ("sim.disk.digest", {}),
    "sim.disk_faults": ("sim.faults.disk", {}),
    "sim.disk_trouble": ("sim.disk.errors", {"DiskTrouble": "DiskEffect", "DiskTroubles": "ActiveDiskEffects"}),
    "sim.drive": ("sim.control.activation", {}),
    "sim.entropy": ("sim.devices.entropy", {"STRETCH": "RESEED_INTERVAL"}),
    "sim.finalizers": ("sim.runtime.finalizers", {"Estate": "FinalizerTracker", "REPLACED": "_retired_patches:FINALIZERS"}),
    "sim.frames": (
        "sim.base.frames",
        {
            "authored": "innermost_user_frame",
            "awaited": "awaited_object",
            "chain": "await_chain",
            "innermost": "innermost_location",
        },
    ),
    "sim.interpose.files": ("sim.interpose.filesystem.files", {}),
    "sim.interpose.host_signals": (
        "sim.interpose.process.host_signals",
        {"NATIVES": "_retired_patches:SIGNAL_NATIVES", "REPLACED": "_retired_patches:SIGNALS"},
    ),
    "sim.interpose.locks": ("sim.interpose.filesystem.file_locks", {"FUNCTIONS": "_retired_patches:FILE_LOCKS"}),
    "sim.interpose.logs": ("sim.interpose.process.logs", {"REFUSED": "_retired_patches:REFUSED_LOGS", "REPLACED": "_retired_patches:LOGS"}),
    "sim.interpose.mutexes": ("sim.interpose.process.mutexes", {"REPLACED": "_retired_patches:MUTEXES"}),
    "sim.interpose.names": ("sim.interpose.network.dns", {}),
    "sim.interpose.polling": (
        "sim.interpose.network.polling",
        {"FUNCTIONS": "_retired_patches:POLLING", "SELECTORS": "_retired_patches:SELECTORS"},
    ),
    "sim.interpose.posix": ("sim.interpose.filesystem.posix", {"FUNCTIONS": "_retired_patches:POSIX"}),
    "sim.interpose.randomness": ("sim.interpose.entropy.randomness", {"NATIVES": "_retired_patches:RANDOM_NATIVES"}),
    "sim.interpose.refusals": (
        "sim.interpose.process.unsupported",
        {"IGNORED": "_retired_patches:IGNORED", "REFUSED": "_retired_patches:REFUSED"},
    ),
    "sim.interpose.running": ("sim.interpose.current", {}),
    "sim.interpose.signals": ("sim.interpose.process.signals", {}),
    "sim.interpose.switch": ("sim.control.patching", {}),
    "sim.interpose.threads": ("sim.runtime.host_threads", {"block": "sim.threaded.blocking:block"}),
    "sim.interpose.times": ("sim.interpose.process.times", {}),
    "sim.kernel.address": ("sim.kernel.address", {"shown": "format_endpoint"}),
    "sim.kernel.options": ("sim.kernel.options", {"Options": "SocketOptions"}),
    "sim.kernel.stack": ("sim.kernel.stack", {"Stack": "NetworkStack"}),
    "sim.kernel.tcp": ("sim.kernel.tcp", {"Connection": "TcpConnection", "Listener": "TcpListener"}),
    "sim.kernel.waiting": ("sim.kernel.waiting", {"Waiting": "SocketWaiters", "until": "sim.runtime.host_threads:wait_until_ready"}),
    "sim.membership": ("sim.injecting.membership", {}),
    "sim.memory": ("sim.devices.memory", {}),
    "sim.mix": ("sim.fault", {"drawn": "draw_from_mix"}),
    "sim.monitoring": (
        "sim.recording.monitoring",
        {
            "Undecided": "InterruptedMonitor",
            "checked": "validate_feed_result",
            "finished": "finish_monitor",
            "interrupted": "verdict_after_stop",
            "judged": "check_events",
            "misjudged": "wrap_monitor_error",
            "started": "start_monitor",
            "named": "property_name",
        },
    ),
    "sim.network": ("sim.net.network", {}),
    "sim.pace": ("sim.control.cpu", {"drift": "set_clock_rate", "stand_still": "stall_machine"}),
    "sim.packets": ("sim.faults.packet", {}),
    "sim.partition_faults": ("sim.faults.partition", {}),
    "sim.payload": ("sim.recording.payload", {"unshared": "copy_values"}),
    "sim.process_faults": ("sim.faults.process", {}),
    "sim.servers.errors": ("sim.processes.errors", {"ServerStuckError": "StuckError"}),
    "sim.servers.folders": ("sim.processes.folders", {}),
    "sim.servers.instance": ("sim.processes.instance", {}),
    "sim.servers.lockstep": ("sim.processes.lockstep", {}),
    "sim.servers.relay": ("sim.processes.relay", {}),
    "sim.sqlite.shared_memory": ("sim.sqlite.shared_memory", {"give": "attach_shared_memory"}),
    "sim.striking": (
        "sim.execution.injection",
        {
            "end": "sim.injecting.fault_ends:end_fault",
            "lasting": "has_active_faults",
            "outcome": "outcome_detail",
            "strike": "inject_fault",
        },
    ),
    "sim.task_order": ("sim.control.task_order", {}),
    "sim.trace": ("sim.recording.trace", {}),
    "sim.trio_driver": ("sim.runtime.trio_driver", {"Engine": "TrioEngine"}),
    "sim.trio_parts": (
        "sim.runtime.trio_parts",
        {
            "inline_threads": "_retired:inline_threads",
            "Awaited": "TrioWaiter",
            "Bell": "_retired:Bell",
            "Parking": "_retired:Parking",
            "Given": "ResumeValue",
            "Nap": "SleepTimer",
            "SLEEPING": "_retired_patches:SLEEPING",
        },
    ),
    "sim.trio_sockets": ("sim.interpose.network.trio_sockets", {}),
    "sim.trouble": ("sim.net.link_effects", {"LinkTrouble": "ActiveLinkEffects", "Trouble": "LinkEffect"}),
    "sim.validation": ("sim.execution.validation", {"problems": "scenario_problems", "validated": "first_scenario_problem"}),
    "sim.vocabulary": ("sim.execution.schedule_validation", {"strangers": "find_unknown_names"}),
    "sim.watchdog": ("sim.runtime.watchdog", {"break_off": "call_and_interrupt", "break_off_in": "interrupt_thread"}),
}
"""For each old module: the new module, which may be the same, and the old names that it lacks.

An old name maps to a name in the new module, to `module:name`, or to the value of a constant that is no longer used.
"""

UNLISTED: Mapping[str, Mapping[str, object]] = {
    "checking.advice": {"LOOKING": "BASE_STEPS", "EACH": "STEPS_PER_OPERATION"},
    "checking.catalog": {"COUNTING": frozenset({"dec", "decr", "decrement", "inc", "incr", "increment", "read"})},
    "checking.earliest": {"LOOKS": "MAX_RECHECKED"},
    "checking.tested": {"READS": "properties.models.revealing:READS", "OBEYING": "BLIND_WRITES", "CHANGING": "UPDATES"},
    "cli.crashes": {"LOOK_EVERY": "explore.support.workers:POLL"},
    "cli.reading": {"PATIENCE": "BAR_DELAY"},
    "explore.census": {"PATIENCE": "FAILOVER_TIMEOUT"},
    "explore.crashes.left": {"PARTS": 32},
    "explore.drills.judge": {"TOLD": "STATE_KEYS"},
    "explore.drills.signs": {"WHO": "HOST_SELECTORS"},
    "explore.episodes": {
        "LATE": ("pause", "delay", "hold", "reorder", "slow-cpu", "slow-disk", "throttle"),
        "CUT": ("partition", "flap", "swizzle"),
        "CRASH": ("kill", "power-loss", "disk-loss", "disk-swap", "out-of-memory", "rolling-restart"),
    },
    "explore.generate": {
        "SLEEPING": 8,
        "EPISODIC": 0.25,
        "EPISODIC_BLIND": 0.5,
        "SUCCESSIVE": 0.45,
        "SINGLE_SUCCESSION": 3,
        "RELAPSING": 12,
        "RELAPSE_ROUNDS": 16,
        "RIVALLING": 5,
        "CONTENDING": 0.7,
        "BRIDGING": 10,
        "BURSTING": 8,
        "Rounds": "_retired:Rounds",
    },
    "explore.exchange": {"APART": 0.1},
    "explore.shrink": {
        "PATIENCE": 80,
        "VARIANTS": 16,
        "ANCHORS": 4,
        "LULLS": 24,
        "SEVERAL": 10,
        "LONG": 40,
        "PROBES": 60,
        "PARTS": 8,
        "FAR_APART": 200,
        "TROUBLED": 300,
        "SLICE": 50,
        "FEW": 3,
        "HANDFUL": 4,
        "STAGNATION": (100, 300, 600, 600, 600),
        "MOMENTS": 60,
        "ENDINGS": 400,
        "AT_FIRST": 2,
    },
    "explore.simpler": {"SHORTEST_LULL": 0.0002},
    "explore.sketch": {"LIVELY": "REORDERING_NOISE", "CALLS_BEFORE": 4, "CALLS_AFTER": 2, "GAP": 0.1},
    "explore.successions": {"ABSENCES": ("pause", "partition")},
    "model.civictrust.command.checkpoint": {"BATCH": "model.civictrust.command.cluster:BATCH"},
    "model.civictrust.invariants": {"PASSING": "TEMPORARY_MODES"},
    "model.raft.leading": {"PATIENCE": "GIVE_UP_TIMEOUTS"},
    "properties.consistency.interleavings": {"REMEMBERED": "MAX_CACHED"},
    "properties.consistency.regular": {
        "SEARCHED": "SEARCH_BUDGET",
        "Wrong": "RegisterViolation",
        "Group": "WriteGroup",
        "Earliest": "MinTracker",
    },
    "properties.consistency.sequential": {"GLANCE": "LINEARIZABILITY_BUDGET", "EXPLAINING": "EXPLANATION_BUDGET"},
    "properties.consistency.sessions": {"BROKEN": "ALWAYS_INVALID"},
    "properties.consistency.staleness": {"SAME": "TOLERANCE"},
    "properties.graph": {"HIDDEN": "properties.graph_events:HIDDEN"},
    "properties.independent": {"TELLING": "RESULT_REQUIRED"},
    "properties.isolation.circles": {"TOLD": "MAX_CYCLE_SHOWN"},
    "properties.isolation.cycles": {"Layered": "ProductGraph", "Search": "CycleSearch", "ROUND": "CYCLE_RULES", "PATHS": "PATH_RULES"},
    "properties.isolation.forced": {"Reason": "Inference"},
    "properties.isolation.lists": {"Log": "ListKey"},
    "properties.isolation.polygraph": {"TRUST": "HINT_BUDGET", "Put": "AddedEdge"},
    "properties.isolation.property": {"FEW": "FULL_ANALYSIS_LIMIT", "MOST": "MAX_WRITERS_SHOWN"},
    "properties.isolation.refutations": {
        "DEEPEST": "MAX_DEPTH",
        "Reason": "EdgeCause",
        "Pair": "Constraint",
        "Argument": "ProofSearch",
        "Known": "TransitiveClosure",
        "Words": "ProofFormatter",
    },
    "properties.isolation.registers": {"Log": "RegisterKey"},
    "properties.isolation.schedules": {"PATIENCE": "EVENTS_PER_TRANSACTION", "LEAST": "MIN_BUDGET"},
    "properties.isolation.serial": {"DEEPEST": "MAX_DEPTH", "PATIENCE": "UNDOS_PER_TRANSACTION"},
    "properties.isolation.sights": {"MOST": "MAX_TRANSACTIONS", "DEEPEST": "MAX_DEPTH"},
    "properties.isolation.strong": {"SHRINKING": "SHRINK_BUDGET", "SIGHTS": "PARTIAL_ORDERS", "LOOKS": "ROWS_NEEDED"},
    "properties.isolation.weak": {"Words": "EdgeFormatter"},
    "properties.linearizability": {
        "FIRST_TURN": "properties.linearizability.checker:FIRST_TURN",
        "LONGEST_TURN": "properties.linearizability.checker:LONGEST_TURN",
        "FIRST_LOOK": "properties.linearizability.checker:FIRST_LOOK",
        "LONGEST_LOOK": "properties.linearizability.checker:LONGEST_LOOK",
    },
    "properties.monitors.chains": {"TOLD": "MAX_NAMED"},
    "properties.prefixes": {"Standing": "CompactState"},
    "properties.readers.fields": {
        "TELLING": "METADATA",
        "LASTING": "DURATION",
        "NUMBERS": "ID_FIELDS",
        "ABOUT": "OBJECTS",
        "MATTERING": "SIGNIFICANT",
        "NOTHING": "EMPTY",
    },
    "properties.readers.jepsen": {"STRANGE": "MAX_MISSES"},
    "properties.readers.spans": {"others_in": "_fields_without_role", "unpacked": "_flatten_record"},
    "properties.readers.tables": {"NOTHING": "MISSING_WORDS"},
    "properties.search": {"Hope": "Lookahead"},
    "properties.specification": {"made": "call_from_tuple"},
    "properties.workloads.compose": {"BADNESS": "SEVERITY"},
    "properties.workloads.stats": {"TOLD": "LISTED"},
    "real.machine": {"GOING": "EXIT_TIMEOUT"},
    "real.run": {"LOOK": "POLL_INTERVAL"},
    "real.service.host": {"SIGN_OF_LIFE": "HEARTBEAT"},
    "real.service.life": {"PATIENCE": "BIND_TIMEOUT"},
    "real.transport": {"PATIENCE": "BIND_TIMEOUT"},
    "real.world": {"SAY_AGAIN": "FLUSH_INTERVAL"},
    "sim.sqlite.vfs": {"sync_directory": "sim.sqlite.files:_sync_directory"},
}
"""More old names, mapped as in `MOVED`.  They were in no `__all__`, so `import *` must not add them to a program's namespace."""

_PREFIX = f"{__package__}."


def _entry(old: str) -> tuple[str, Mapping[str, object]]:
    return MOVED.get(old, (old, {}))


def _look_up(old: str, name: str) -> Any:
    new, listed = _entry(old)
    names = {**UNLISTED.get(old, {}), **listed}
    target = names.get(name, name)
    if not isinstance(target, str):
        return target
    module, _, attribute = target.rpartition(":")
    if name in names or (new != old and not name.startswith("__")):
        found = import_module(_PREFIX + (module or new))
        if hasattr(found, attribute):
            return getattr(found, attribute)
    elif name == "__all__" and new != old:
        return list(dict.fromkeys([*getattr(import_module(_PREFIX + new), "__all__", ()), *listed]))
    raise AttributeError(f"module {_PREFIX + old!r} has no attribute {name!r}")


class _Forwarder(Loader):
    """A loader that adds moved names to the module at an old import path.  `real` loads that module if it still exists."""

    def __init__(self, real: Loader | None) -> None:
        self._real = real

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__.removeprefix(_PREFIX)
        forward = vars(module)["__getattr__"] = partial(_look_up, old)
        if self._real is not None and module.__spec__ is not None:
            module.__loader__ = module.__spec__.loader = self._real
            self._real.exec_module(module)
            own = vars(module)["__getattr__"]
            if own is not forward:  # a package that imports lazily has replaced it
                names = {*_entry(old)[1], *UNLISTED.get(old, ())}
                vars(module)["__getattr__"] = lambda name: forward(name) if name in names else own(name)
            if hasattr(module, "__all__"):  # for `import *`
                vars(module)["__all__"] = list(dict.fromkeys([*module.__all__, *_entry(old)[1]]))


class _Finder(MetaPathFinder):
    def find_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        old = fullname.removeprefix(_PREFIX)
        if old == fullname or (old not in MOVED and old not in UNLISTED):
            return None
        if _entry(old)[0] != old:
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
