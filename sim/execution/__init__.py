"""The parts of a session: validation, operations, injected faults, and the check for hangs."""

from .app_hosts import find_apps
from .argument_pools import POOL, argument_pool
from .availability import find_patience, list_promises
from .call_targets import ClientSendTrace
from .catch_up import measure_longest_outage
from .duration import await_programs, find_returned, is_server
from .hangs import find_silence, limit_loads
from .hash_seed import require_hash_seed
from .keys import (
    is_known_write,
    is_pool,
    is_read,
    list_chosen_keys,
    list_pooled_keys,
    list_read_back,
    list_readers,
    list_writers,
    name_arguments,
    takes_keys,
)
from .lasting_faults import can_last
from .learning import prepare_hosts
from .message_kinds import classify_message
from .message_noise import allows_fault, restrict_noise
from .nested_values import list_leaves, list_parts, replace_parts
from .placeholders import fill, fill_keys, find_keys, find_layout, list_placeholders, matches, replace_keys
from .reloading import find_stateful_packages, may_start_apps
from .schedule_validation import find_unknown_names, find_unknown_names_in
from .settings import MARKER_SETTINGS, describe_place, list_misplaced
from .shared_arguments import can_share, share_arguments
from .shared_state import shared_state_of
from .stuck import CycleWatch, describe_call, report_busy, report_stuck
from .unique_values import count_unused, has_unique, map_unique, number_in_order, renew_unique
from .validation import first_scenario_problem, list_properties_in, list_spelling_warnings

__all__ = ["ClientSendTrace", "CycleWatch", "await_programs", "describe_call", "find_returned", "find_silence", "find_stateful_packages"]
__all__ += ["find_apps", "find_unknown_names", "find_unknown_names_in", "first_scenario_problem", "is_pool", "is_read", "is_server"]
__all__ += ["list_chosen_keys", "list_pooled_keys", "list_properties_in", "list_readers", "list_spelling_warnings", "list_writers"]
__all__ += ["classify_message", "limit_loads", "may_start_apps", "report_busy", "report_stuck", "require_hash_seed", "shared_state_of"]
__all__ += [
    "MARKER_SETTINGS",
    "can_share",
    "describe_place",
    "is_known_write",
    "list_misplaced",
    "measure_longest_outage",
    "share_arguments",
]
__all__ += ["fill", "fill_keys", "find_keys", "find_layout", "has_unique", "list_leaves", "list_parts", "list_placeholders"]
__all__ += ["list_read_back", "map_unique", "matches", "renew_unique", "replace_keys", "replace_parts", "takes_keys"]
__all__ += ["can_last", "find_patience", "list_promises"]
__all__ += ["POOL", "allows_fault", "argument_pool", "count_unused", "number_in_order", "prepare_hosts", "restrict_noise"]
__all__ += ["name_arguments"]
