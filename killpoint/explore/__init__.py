"""Search for failures: schedule generation, campaigns, shrinking, crash sweeps and drills.  This package never imports `model`.

The parts form one pipeline.  Each imports only from those that are listed before it:

1. Shared by all parts: `support`, `objects`, `storage`.
2. Measure the scenario: `inspection`, `calibration`.
3. Draw a schedule: `crash_points`, `switches`, `nemeses`, `generate`.
4. Other things to search, and their lookup by name: `states`, `marked`, `crashes`, `catalog`, `references`.
5. Run schedules: `campaign`, `drills`, `determinism`.
6. Shrink a failure: `shrink`.
7. Report it: `explain`, `findings`.
8. Test the test: `safeguards`.
"""
