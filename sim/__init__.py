"""The deterministic simulator: virtual time, hosts, network, disks and faults.

`Scenario` describes a system and `Schedule` describes one run of it.  `Session` executes a schedule in a `World` and returns a `Record`.

The package has these parts, lowest first.  A part imports only from earlier ones, also for type annotations.

1. Basics: `base`, `cpython`, `host`, `noise`, `state`.
2. Devices: `devices`, `fs`, `disk`.
3. The bookkeeping of a run: `recording`, `injecting`.
4. The engines: `runtime` has the `Engine` protocol and trio's engine, and `threaded` has the other.
5. One host: `kernel`, `machine`.
6. What a program calls: `net`, `interpose`, `sqlite`.
7. All hosts together: `control`, `world`.
8. The input and output of a run: `fault`, `budget`, `schedule`, `record`, `faults`, `scenario`, `processes`, `apps`, `servers`.
9. Executing and storing schedules: `execution`, `codec`, `session`, `rerun`.

A part below `world` declares what it needs from a world as a protocol, such as `EngineWorld`, `KernelWorld` or `MachineWorld`.

Other packages import only the following modules.  A name with a slash includes the modules inside the package.  From any other package
they import only what its `__init__.py` exports.

- To declare a system: `host`, `scenario`, `fault`, `faults/`, `budget`, `apps.entry`, `servers/`, `sqlite`, `sqlite.connecting`.
- To describe a run: `schedule`, `noise`, `record`, `recording.trace`, `codec`.
- To execute it: `session`, `rerun`, `execution`, `world`, `machine`, `processes`, `control.patching`, `runtime.watchdog`.
- To look inside it: `disk/`, `recording`, `state`, `runtime`, `runtime.debugging`, `runtime.stacks`, `runtime.host_threads`, `threaded`,
  `threaded.blocking`, `interpose/`, `injecting.message_kinds`.
- Helpers: `base/`, `cpython/`.
- Only for real/, which does not simulate: `apps.imports`, `devices.memory`, `execution/`, `fs.filesystem`, `fs.paths`, `injecting/`,
  `recording.payload`, `sqlite.library`, `threaded.waiter`, `threaded.wrappers`.

They change a world, its machines and their engines only by calling methods.

In `tests/project/`, `test_layers.py` checks the order, and `test_sim_interface.py` the interface.
"""

import os

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.sim, not as {__name__}: a bare import makes a second copy of every class"
)

# In a clone this folder is imported through a symlink.  Debuggers match breakpoints by the real path.
__path__[:] = map(os.path.realpath, __path__)
