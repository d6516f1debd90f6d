"""The deterministic simulator: virtual time, hosts, network, disks and faults.

`Scenario` describes a system and `Schedule` describes one run of it.  `Session` executes a schedule in a `World` and returns a `Record`.

The package has these parts, lowest first.  A part imports only from earlier ones, also for type annotations.

1. Basics: `base`, `cpython`, `host`, `http`, `noise`, `state`.
2. Devices and bookkeeping: `devices`, `fs`, `disk`, `recording`, `injecting`.
3. One host: `engines`, `trio_engine`, `threaded`, `kernel`, `host_disk`, `machine`.
4. The world: `fault_world`, `cpu`, `net`, `interpose`, `sqlite`, `activation`, `world`.
5. Declarations, and the hosts that they name: `fault`, `budget`, `schedule`, `record`, `faults`, `scenario`, `processes`, `apps`, `servers`.
6. A run: `workload`, `trials`, `recovery`, `stored_values`, `codec`, `session`, `rerun`.

A part below `world` declares what it needs from a world as a protocol, such as `EngineWorld`, `KernelWorld` or `MachineWorld`.

Other packages import only the following modules, and from each only the names that it exports.  The name of a package means its
`__init__.py` alone.

- To declare a system: `host`, `scenario`, `scenario.transactions`, `fault`, `faults`, `faults.contract`, `faults.disk`, `budget`,
  `faults.forks`, `scenario.key_theft`, `fault_world`, `apps.entry`, `sqlite.connecting`, `servers`, `servers.pgbouncer`,
  `servers.postgres`, `servers.redis`, `scenario.thief_host`.
- To validate it: `scenario.validation`, `scenario.settings`, `scenario.hash_seed`, `scenario.intent`, `scenario.schedule_validation`,
  `scenario.models`, `scenario.operations`, `scenario.replicas`.
- To choose the arguments of its calls: `scenario.argument_pools`, `scenario.keys`, `scenario.nested_values`, `scenario.placeholders`,
  `scenario.unique_values`, `workload.shared_arguments`, `base.hypothesis_generator`, `scenario.earlier_results`, `scenario.arguments`.
- To prepare its apps: `apps.app_hosts`, `apps.probe`, `apps.reloading`, `apps.shared_state`, `trials.learning`, `trials.measurements`.
- To run a script as a process host: `apps.command`, `apps.process_app`, `processes.engine`, `processes.folders`, `processes.instance`,
  `processes.guest.killpoint_script`.
- To describe a run: `schedule`, `base.budgets`, `base.disk_points`, `noise`, `record`, `recording`, `recording.trace`, `codec`,
  `faults.message_noise`, `net.message_kinds`, `devices.clock`.
- To execute it: `base.run_options`, `session`, `rerun`, `recovery`, `world`, `machine`, `processes`, `activation.patching`,
  `engines.watchdog`, `workload.awaited`, `workload.call_targets`, `workload.client_task`, `workload.duration`, `workload.stuck`.
- To report errors: `base.doubts`, `base.frame_lines`, `base.frames`, `base.platform`, `base.user_errors`, `engines.error_log`,
  `base.marks`, `base.exit_status`, `interpose.escapes`.
- To reach a host's data: `disk`, `disk.digest`, `disk.states`, `interpose.filesystem.host_files`, `servers.contents`, `state`,
  `scenario.file_view`, `state.reach`, `state.references`, `state.watch`.
- To follow its threads and tasks: `engines`, `engines.debugging`, `engines.stacks`, `trio_engine`, `threaded`, `base.thread_observer`,
  `interpose.current`, `interpose.inspection`, `interpose.process.signals`.
- To find its source files: `apps.sources`, `base.hypothesis_constants`, `base.opened_files`, `base.origins`,
  `state.packages`, `trials.inputs`.
- To inspect the running code: `engines.driving`, `engines.spins`.
- To follow a request: `net.network`, `kernel.tcp`, `kernel.datagram_socket`, `recording.payload`, `threaded.locks`,
  `interpose.threaded.asyncio_iterations`.
- To start other processes: `base.proxies`.
- To keep private data out of shared files: `base.c_library`, `interpose.filesystem.project_files`, `processes.guest.killpoint_hiding`,
  `processes.guest.killpoint_secrets`.
- To read its bytecode and frames: `cpython.bytecode`, `cpython.line_accesses`, `cpython.opcodes`, `cpython.operands`,
  `cpython.names`, `cpython.switch_points`.

A real run must treat a scenario as a simulated run does, so `real/` also shares these modules:

- For clients: `http.client`, `workload.loads`, `workload.operations`, `workload.set_ups`, `workload.shared_clients`,
  `workload.written_keys`, `recovery.finals`, `recovery.read_back`.
- For faults: `devices.memory`, `disk.errors`, `session.injection`, `injecting.fault_ends`, `injecting.membership`, `injecting.targeting`,
  `net.cuts`.
- For the end of a run: `session.ending`, `recording.monitoring`.
- For hosts: `interpose.process.times`, `threaded.waiter`, `threaded.wrappers`.
- For the files of apps: `apps.imports`, `cpython.objects`, `fs.filesystem`, `fs.paths`, `interpose.filesystem.files`,
  `sqlite.library`.

Other packages change a world, its machines and their engines only by calling methods.

In `tests/project/`, `test_layers.py` checks the order, and `test_sim_interface.py` the interface.
"""

import os
import sys

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.sim, not as {__name__}: a bare import makes a second copy of every class"
)

# In a clone this folder is imported through a symlink.  Debuggers match breakpoints by the real path.
__path__[:] = map(os.path.realpath, __path__)

if sys.get_lazy_imports() == "all":  # our own imports would then run inside hosts and audit hooks
    from .base.user_errors import AuthorError

    raise AuthorError("Killpoint cannot simulate with all imports lazy: unset PYTHON_LAZY_IMPORTS, or call sys.set_lazy_imports in the app")
