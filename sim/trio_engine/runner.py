"""trio's runner, with replacements for the parts that depend on descriptors, signals or memory addresses.

Every start of every host creates a runner, so these parts are also cheaper to create than trio's.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextvars import Context
from dataclasses import dataclass, field
from functools import partial
from operator import itemgetter
from types import SimpleNamespace
from typing import Any, NoReturn, Protocol

import outcome
import trio
from trio._core._asyncgens import AsyncGenerators
from trio._core._instrumentation import Instruments
from trio._core._ki import KIManager
from trio._core._run import Runner, Task

from ..engines.refused_calls import advise_host, note_refusal

__all__ = ["FewInstruments", "HostGenerators", "HostRunner", "IdleTasks", "NoIO", "NoKI", "ParkedWakeup", "RunCall"]

_ENTRY_QUEUE = "<TrioToken.run_sync_soon task>"


class _Host(Protocol):
    incarnation: int

    @property
    def alive(self) -> bool: ...
    def kernel(self) -> Any: ...


class NoIO:
    """An I/O manager that delegates waiting to simulated descriptors and rejects real ones.

    Like trio's, its methods take a descriptor or an object with `fileno()`.
    """

    def __init__(self, machine: _Host) -> None:
        self._machine = machine
        self._incarnation = machine.incarnation

    def wait_readable(self, what: Any) -> Awaitable[object]:
        """Wait until a descriptor has something to read."""
        return self._wait(what, "read")

    def wait_writable(self, what: Any) -> Awaitable[object]:
        """Wait until a descriptor has room, or is connected."""
        return self._wait(what, "write")

    def notify_closing(self, what: Any) -> None:
        """Fail the tasks that wait for a descriptor which is about to be closed."""
        if not self._is_dead():
            self._machine.kernel().descriptors.interrupt(_get_number(what))

    def _wait(self, what: Any, direction: str) -> Awaitable[object]:
        if self._is_dead():
            return trio.sleep_forever()  # noqa: ASYNC105  # the caller awaits it
        waiting: Awaitable[object] | None = self._machine.kernel().descriptors.wait(_get_number(what), direction)
        return self._none(f"waiting for {what!r}") if waiting is None else waiting

    def _is_dead(self) -> bool:
        return not self._machine.alive or self._machine.incarnation != self._incarnation

    def _none(self, name: str) -> NoReturn:
        advice = "use sockets of trio, or " + advise_host("run the program with killpoint.app(..., process=True)")
        raise note_refusal(RuntimeError(f"{name}: a simulated host has no real descriptors; {advice}"), "waiting for a descriptor")

    def __getattr__(self, name: str) -> object:
        """Reject every other operation of an I/O manager."""
        return self._none(name)

    def statistics(self) -> object:
        """Return empty statistics for `trio.lowlevel.current_statistics`."""
        return SimpleNamespace(backend="simulated", tasks_waiting_read=0, tasks_waiting_write=0)

    def process_events(self, events: object) -> None:
        """Do nothing, because there are no I/O events."""

    def force_wakeup(self) -> None:
        """Do nothing, because the loop never sleeps."""

    def close(self) -> None:
        """Do nothing, because nothing was opened."""


def _get_number(what: Any) -> int:
    number: int = what if isinstance(what, int) else what.fileno()
    return number


class FewInstruments(dict[str, dict[trio.abc.Instrument, None]]):
    """trio's instruments in a plain dictionary, which is faster for the ten checks in each tick."""

    remove_instrument = Instruments.remove_instrument
    call = Instruments.call

    @property
    def data(self) -> FewInstruments:
        """The dictionary itself, under the name that trio's methods use."""
        return self

    def add_instrument(self, instrument: trio.abc.Instrument) -> None:
        """Activate an instrument.  Until the first one, the dictionary is empty, which allows the engine's fast path."""
        self.setdefault("_all", {})
        Instruments.add_instrument(self, instrument)  # type: ignore[arg-type]  # it has what that method uses


class IdleTasks(dict[tuple[float, int], Task]):
    """The tasks that wait in `trio.testing.wait_all_tasks_blocked`, keyed by `(cushion, id(task))`.

    trio uses a `SortedDict`, which is a hundred times slower to create.  Here ties are broken by insertion order, not by address.
    """

    def keys(self) -> list[tuple[float, int]]:  # type: ignore[override]  # trio indexes the result
        """Return the keys, shortest wait first."""
        return sorted(self, key=itemgetter(0))

    def peekitem(self, place: int) -> tuple[tuple[float, int], Task]:
        """Return the item at this position in sorted order."""
        key = self.keys()[place]
        return key, self[key]


class NoKI(KIManager):
    """A manager that ignores Ctrl-C, which goes to the code that drives the world."""

    def install(self, deliver_cb: object, restrict_keyboard_interrupt_to_checkpoints: bool) -> None:
        """Do not install a signal handler."""

    def close(self) -> None:
        """Do nothing, because nothing was installed."""


@dataclass
class RunCall:
    """The arguments of `trio.run`, and its `result` once the run has ended.

    `has_caller` is False if the host's program is itself the main task.  `interrupts_at_checkpoints` is the option
    `restrict_keyboard_interrupt_to_checkpoints`.
    """

    main: Callable[..., Awaitable[object]]
    args: tuple[object, ...] = ()
    context: Context = field(default_factory=Context)
    instruments: Sequence[trio.abc.Instrument] = ()
    interrupts_at_checkpoints: bool = False
    has_caller: bool = False
    result: outcome.Outcome[Any] | None = None


class HostRunner(Runner):
    """trio's runner, except that the `run_sync_soon` task starts only on first use.  Few programs need it.

    When the start is postponed, `postponed` is called with the number of tasks that would have been runnable.  `enclosed` holds the
    scopes that `handlers.py` has put around running tasks.
    """

    __slots__ = ("enclosed", "postponed", "run_call")

    run_call: RunCall
    postponed: Callable[[int], None]
    enclosed: dict[Task, trio.CancelScope]

    def task_exited(self, task: Task, result: outcome.Outcome[object]) -> None:
        """Handle the end of a task like trio, after a scope around the whole task has caught its cancellation."""
        if task in self.enclosed:
            error = self.enclosed.pop(task)._close(result.error if isinstance(result, outcome.Error) else None)
            result = outcome.Value(None) if error is None else outcome.Error(error)
        Runner.task_exited(self, task, result)

    def spawn_impl(self, async_fn: Any, args: Any, nursery: Any, name: object, **more: Any) -> Any:
        """Spawn a task like trio, but postpone the `run_sync_soon` task."""
        if name == _ENTRY_QUEUE:
            wakeup: Any = self.entry_queue.wakeup
            if not wakeup.rung:
                wakeup.begin = partial(Runner.spawn_impl, self, async_fn, args, nursery, name, **more)
                self.postponed(2)
                return None
        return Runner.spawn_impl(self, async_fn, args, nursery, name, **more)


class HostGenerators(AsyncGenerators):
    """trio's async generator support, adapted to the postponed `run_sync_soon` task and to shared hooks."""

    __slots__ = ()

    async def finalize_remaining(self, runner: Runner) -> None:
        """Start the `run_sync_soon` task if it was postponed, then finalize the remaining generators."""
        wakeup: Any = runner.entry_queue.wakeup
        wakeup.begin_postponed()
        await AsyncGenerators.finalize_remaining(self, runner)

    def close(self) -> None:
        """Leave the hooks installed, because all hosts share them.  See `async_generators.py`."""


class ParkedWakeup:
    """A replacement for trio's wakeup socket pair, which wakes the entry-queue task directly."""

    runner: Runner

    def __init__(self) -> None:
        self.parked: Task | None = None
        self.rung = False
        self.begin: Callable[[], Task] | None = None
        """A callable that starts the entry-queue task, if it was postponed."""

    async def wait_woken(self) -> None:
        """Wait until the entry queue has something in it."""
        if not self.rung:
            self.parked = trio.lowlevel.current_task()

            def abort(_: object) -> trio.lowlevel.Abort:
                self.parked = None
                return trio.lowlevel.Abort.SUCCEEDED

            await trio.lowlevel.wait_task_rescheduled(abort)
        self.rung = False

    def wakeup_thread_and_signal_safe(self) -> None:
        """Wake the entry-queue task."""
        if self.parked is not None:
            task, self.parked = self.parked, None
            self.runner.reschedule(task, outcome.Value(None))
        elif not self.begin_postponed():
            self.rung = True

    def begin_postponed(self) -> bool:
        """Start the entry-queue task if it was postponed, and return whether it was."""
        if self.begin is None:
            return False
        task, self.begin = self.begin(), None
        assert self.runner.main_task is not None
        task._counter = self.runner.main_task._counter + 0.5  # type: ignore[assignment]  # the age that it would have had
        return True

    def wakeup_on_signals(self) -> None:
        """Do nothing, because hosts get no real signals."""

    def close(self) -> None:
        """Do nothing, because nothing was opened."""
