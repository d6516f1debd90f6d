"""Search for failures: schedule generation, campaigns, shrinking, crash sweeps and drills.  This package never imports `model`.

The parts form one pipeline.  Each imports only from those that are listed before it:

1. Shared by all steps: `errors`, `options`, `cost`, `conditions`, `arguments`, `reloading`, `reasons`, `objects`.
2. Files and processes: `sources`, `user_modules`, `stale`, `schedule_files`, `workers`.
3. Measure the scenario: `calibration`.
4. Draw a schedule: `nemeses`, `generate`.
5. Other things to search, and their lookup by name: `states`, `marked`, `crashes`, `catalog`.
6. Run schedules: `campaign`, `sweep_jobs`, `drills`, `determinism`.
7. Shrink a failure: `shrink`.
8. Report it: `ext4_check`, `graph_confirm`, `explain`, `regressions`, `finding`.
"""

import os

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.explore, not as {__name__}: a bare import makes a second copy of every class"
)

# In a checkout this folder is reached through a symbolic link.  Resolve it, so that breakpoints set in an editor match.
__path__[:] = map(os.path.realpath, __path__)
