"""Find the state that is older than a run.  It survives kills, is shared between hosts, and would leak into the next run.

`holders.py` reads and writes mutable objects, and `references.py` finds what a function may use.

- The user's state is undone and separated.  `image.py` finds it, with `foreign.py` for the objects of packages.  `edits.py` notices its
  changes, `memory.py` undoes them for the next run, and `separation.py` gives each start of a host its own content.
- All other state is only reported.  `watch.py` finds it in modules, and `caches.py` and `memos.py` recognize the harmless changes.
  `shared.py` follows the modules that the hosts of a scenario share, and `reach.py` leaves out the checks' state.
- `packages.py` knows which installed packages can be executed again, and `resets.py` undoes known changes to client libraries.
"""

from .caches import is_lazy_import, is_state
from .edits import Tracker
from .holders import MISSING, SCALARS, Attributes, Content, FunctionCache, Holder, Items, Value
from .memos import is_standard_memo
from .packages import is_library, is_user_module
from .separation import Separation
from .watch import Change, StateWatch, list_standard_objects

__all__ = ["MISSING", "SCALARS", "Attributes", "Change", "Content", "FunctionCache", "Holder", "Items", "Separation", "StateWatch"]
__all__ += ["Tracker", "Value", "is_lazy_import", "is_library", "is_standard_memo", "is_state", "is_user_module", "list_standard_objects"]
