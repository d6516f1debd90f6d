"""The rules by which a scenario runs: validation, operations and injected faults."""

from .app_hosts import find_apps
from .argument_pools import POOL, argument_pool
from .call_targets import ClientSendTrace
from .duration import await_programs, find_returned, is_server
from .hash_seed import require_hash_seed
from .keys import (
    guess_effects,
    is_pool,
    is_read,
    list_chosen_keys,
    list_pooled_keys,
    list_read_back,
    list_readers,
    list_writers,
    may_remove,
    name_arguments,
    takes_keys,
)
from .learning import prepare_hosts
from .measurements import MeasurementCache
from .message_kinds import classify_message
from .message_noise import allows_fault, restrict_noise
from .nested_values import list_leaves, list_parts, replace_parts
from .placeholders import fill, fill_keys, find_keys, find_layout, list_placeholders, matches, replace_keys
from .reloading import find_stateful_packages, may_start_apps
from .schedule_validation import find_unknown_names, find_unknown_names_in
from .settings import MARKER_SETTINGS, describe_place, list_misplaced
from .shared_arguments import can_share, share_arguments
from .shared_state import shared_state_of
from .stuck import CycleWatch, describe_unanswered, is_answered, report_busy, report_stuck
from .unique_values import count_unused, has_unique, map_unique, number_in_order, renew_unique
from .validation import first_scenario_problem, list_properties_in, list_spelling_warnings

__all__ = [
    "MARKER_SETTINGS",
    "POOL",
    "ClientSendTrace",
    "CycleWatch",
    "MeasurementCache",
    "allows_fault",
    "argument_pool",
    "await_programs",
]
__all__ += ["can_share", "classify_message", "count_unused", "describe_place", "describe_unanswered"]
__all__ += ["fill", "fill_keys", "find_apps", "is_answered"]
__all__ += ["find_keys", "find_layout", "find_returned", "find_stateful_packages", "find_unknown_names"]
__all__ += ["find_unknown_names_in", "first_scenario_problem", "guess_effects", "has_unique"]
__all__ += ["is_pool", "is_read", "is_server", "list_chosen_keys", "list_leaves", "list_misplaced", "list_parts"]
__all__ += ["list_placeholders", "list_pooled_keys", "list_properties_in", "list_read_back", "list_readers"]
__all__ += ["list_spelling_warnings", "list_writers", "map_unique", "matches", "may_remove", "may_start_apps"]
__all__ += ["name_arguments", "number_in_order", "prepare_hosts", "renew_unique", "replace_keys", "replace_parts", "report_busy"]
__all__ += ["report_stuck", "require_hash_seed", "restrict_noise", "share_arguments", "shared_state_of", "takes_keys"]
