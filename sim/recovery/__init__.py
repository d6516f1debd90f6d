"""The calls that Killpoint makes by itself, to see whether a system works during and after its faults.

`caller` makes all of them.  The other modules choose the calls and judge the answers:

- `promise` decides whether a run owes recovery, and within what time.
- `read_back` and `finals` read the final state, as part of the history.
- `judge` decides which of the following checks a run gets, and marks it.
- `hangs` is the check `NoHang`.  It fills a `table` with the answers to `rounds` of `probes` at one of the `paces`, and makes a
  `comparison` with the table of a `control` run without faults.  `case` has the facts that its steps share, and `findings` their words.
- `slow_calls` tests the excuses of the control run, `repairs` a recovery that the probes may have caused, and `unreadable_keys` lost keys.
- `selections` chooses the operations to probe without another write, which may have ended their stall.
- `retries` repeats interrupted calls with their own `unique` values.
- `dead_threads` warns of a background thread that a fault has ended for good.
- `experiment` judges a stall after too many crashes, by the reruns that `spacing` plays.
- `damage` judges a run with more damaged disks than the scenario tolerates.
- `availability` is the check `Available`, under `lasting_faults`.
- `allowance` limits the work of all these checks in a search, and tells it which runs are suspected.
- `horizon` ends the replay behind a question.

The `RunOptions` of a caller shorten these checks while a failure is shrunk or explained.
"""

from .allowance import (
    AllowanceSpent,
    Suspicion,
    confirm_suspicions,
    grant_allowance,
    is_allowance_spent,
    pause_allowance,
    renew_allowance,
    report_suspicion,
)
from .availability import find_patience, list_promises
from .horizon import UNJUDGED
from .lasting_faults import can_last
from .promise import find_deadline, list_crashes, measure_longest_outage

__all__ = [
    "UNJUDGED",
    "AllowanceSpent",
    "Suspicion",
    "can_last",
    "confirm_suspicions",
    "find_deadline",
    "find_patience",
    "grant_allowance",
    "is_allowance_spent",
    "list_crashes",
    "list_promises",
    "measure_longest_outage",
    "pause_allowance",
    "renew_allowance",
    "report_suspicion",
]
