"""The deterministic simulator: virtual time, hosts, network, disks and faults.

`Scenario` describes a system and `Schedule` describes one run of it.  `Session` executes a schedule in a `World` and returns a `Record`.

The package has these layers, lowest first.  At run time a module imports only from its own layer and from lower ones.  A module that is
listed by its dotted name belongs to that layer, not to the layer of its package.

1. Basics: `base`, `forwarding`, `host`, `fs.models`, `recording.digest`, `recording.payload`, `recording.trace`.
2. Data types of a run: `fault`, `mix`, `schedule`, `noise`, `record`, `recording.monitoring`, `injecting`.
3. Devices: `devices`, `fs`, `disk`.
4. The operating system and event loop that a program sees: `kernel`, `interpose`, `runtime`, `threaded`, `apps`, `sqlite`.
   These packages import each other, because a blocking call needs all of them.
5. One host: `machine`.
6. Links between hosts: `net`.
7. Fault kinds and scenarios: `budget`, `control.cpu`, `faults`, `scenario`, `apps.entry`.
8. All hosts together: `world`, `recording`, `control`, `execution.injection`.
9. Executing and storing schedules: `execution`, `codec`, `session`, `rerun`.

A few annotations name a class of a higher layer, nearly always `World` or `Machine`.  `tests/project/test_sim_layers.py`
checks the order and lists those type-only imports.
"""

import os

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.sim, not as {__name__}: a bare import makes a second copy of every class"
)

# In a clone this folder is imported through a symlink.  Debuggers match breakpoints by the real path.
__path__[:] = map(os.path.realpath, __path__)
