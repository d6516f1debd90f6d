"""The Hypothesis state machines.  Hypothesis generates the steps, and `Session` replays them, so a failed rule is a failure like any other.

| job | modules |
| --- | --- |
| recording the user's code | `members`, `saved_draws`, `step_log`, `violations` |
| one machine in one run | `link`, `invariant_inputs`, `recovery_check`, `following`, `core`, `own_scenario` |
| replaying its steps | `program`, `step_player`, `action_player`, `source` |
| planning its runs | `cluster_strategies`, `overrides`, `run_plans` |
| repeating steps with a fault | `sequences`, `aims`, `directed` |
| its search | `config`, `batch`, `progress`, `failed_run`, `batches`, `numbered`, `stateful` |
| its test | `regressions`, `appendix`, `misplaced`, `case`, `function_style` |
| the standard rules | `standard_steps`, `standard_rules` |
| the classes that users extend | `base_machine`, `scenario_machine`, `cluster_machine` |

Each row imports only from earlier ones.
"""
