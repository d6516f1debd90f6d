"""Process hosts: trees of operating-system processes in virtual time, such as PostgreSQL, Redis and `app(..., process=True)`.

| module | job |
| --- | --- |
| `library/` | is preloaded into each process, and parks a thread wherever it would wait |
| `fork_server.py` | loads a program once, and forks each start of a host |
| `lockstep.py` | runs one thread at a time |
| `scheduling_points.py` | delays the calls through which processes affect each other, and injects faults there |
| `relay.py` | joins the processes' sockets to simulated ones |
| `socket_tables.py` | lists those sockets for `/proc/net` |
| `timers.py` | runs their timerfd timers |
| `ipc/` | keeps their System V semaphores and message queues |
| `go_variables.py` | decides which of the caller's variables a Go program sees |
| `output.py`, `notes.py`, `stacks.py` | read what the processes print and report |
| `call_tracing.py` | passes a question about calls, lines or exceptions to their Python code |
| `failures.py` | judges their exceptions |
| `stuck.py`, `runtimes.py` | notice a process that keeps its turn, and an executable that cannot run |
| `sampling.py` | finds out where such a process is |
| `traps.py`, `guards.py` | find out what the kernel can trap and enforce |
| `folders.py`, `real_files.py`, `instance.py` | keep a machine's files across restarts |
| `shadow.py`, `changes.py` | repeat an app's changes on its simulated disk, which has the files' times and decides power losses |
| `durability.py` | keeps the synced content of a server's files |
| `damage.py` | repeats bit flips and truncation in the real files |
| `engine.py`, `program.py` | make all of that a host |
| `setup.py`, `tracing.py`, `file_states.py`, `read_cache.py` | run a command before the runs, and keep its result |
| `guest/` | runs inside the Python processes of an app |

The rest of the simulator uses only the names below, `Machine.processes` and `Machine.instance`.
"""

from .call_tracing import TracedHost, list_call_numbers
from .edits import HELPERS, Mark, apply_edits, take_marks
from .engine import PROCESS_YIELDS, SERVER_YIELDS, find_work
from .faults import find_refusal, list_refused_kinds
from .guards import list_missing_guards
from .program import ProcessProgram, find_process_hosts, prepare_process_hosts
from .scheduling_points import LONGEST_DELAY, read_scheduling_points

__all__ = [
    "HELPERS",
    "LONGEST_DELAY",
    "PROCESS_YIELDS",
    "SERVER_YIELDS",
    "Mark",
    "ProcessProgram",
    "TracedHost",
    "apply_edits",
    "find_process_hosts",
    "find_refusal",
    "find_work",
    "list_call_numbers",
    "list_missing_guards",
    "list_refused_kinds",
    "prepare_process_hosts",
    "read_scheduling_points",
    "take_marks",
]
