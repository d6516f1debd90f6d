"""The Hypothesis state machines.  Hypothesis generates the steps, and `Session` replays them, so a failed rule is a failure like any other.

| part | job |
| --- | --- |
| `runs/` | one machine in one run |
| `replays/` | replaying its saved steps |
| `standard/` | the standard rules |
| `aiming/` | aiming one fault at the user's rules |
| `search/` | dividing the work among the sorts of run, and running them |
| `cases/` | the test around the search |
| `base_machine`, `scenario_machine`, `cluster_machine` | the classes that users extend |

Each row imports only from earlier ones.
"""
