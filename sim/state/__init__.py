"""Find the state that programs keep in modules, where it survives kills, is shared between hosts and leaks into the next run.

`holders.py` reads and writes mutable objects, `watch.py` finds them and reports their changes, and `caches.py` recognizes the harmless
changes.  `packages.py` knows which installed packages can be executed again.  `resets.py` undoes known changes of a
run to client libraries, and `shared.py` follows the modules that the hosts of a scenario share.  `references.py` finds what a
function may use, and `reach.py` thereby distinguishes the hosts' state from the checks' state.
"""

from .caches import is_lazy_import, is_state
from .holders import MISSING, SCALARS, Attributes, FunctionCache, Holder, Items, Value
from .memos import is_standard_memo
from .packages import is_library, is_user_module
from .watch import Change, StateWatch, list_standard_objects

__all__ = ["MISSING", "SCALARS", "Attributes", "Change", "FunctionCache", "Holder", "Items", "StateWatch", "Value", "is_lazy_import"]
__all__ += ["is_library", "is_standard_memo", "is_state", "is_user_module", "list_standard_objects"]
