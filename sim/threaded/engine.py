"""Schedule the simulated threads of one incarnation.  Blocking code and asyncio run on them."""

import asyncio
import inspect
from _thread import get_ident
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures.thread import _threads_queues
from functools import partial
from heapq import heappop
from math import inf
from typing import TYPE_CHECKING, Any
from weakref import WeakSet, WeakValueDictionary

from ..base.frames import is_program, list_stack
from ..engines.coroutines import close_coroutine
from ..engines.engine import AppState, LivelockError, TimeLimiter
from ..engines.process_state import state_of
from ..engines.stacks import TaskStack, list_program_entries, list_running_frames
from ..engines.waits import Wait
from ..trio_engine.runner import RunCall
from .carriers import GreenletCarrier, choose_carrier
from .context import here
from .deadlocks import check_at_end, list_waits
from .flag_loops import QuietLines
from .lost_tasks import TaskCollector
from .preemption import Preemptor
from .thread import SimThread
from .waiter import DONE, RequestTimeoutError, ThreadWaiter, calling_thread, run_to_end
from .wrappers import advise_async_def

if TYPE_CHECKING:
    from ..engines.engine import EngineHost
    from .locks import Hold

__all__ = ["ThreadEngine"]

_MAX_ROUNDS = 100_000
_OTHER_THREAD = "a world with threads or asyncio must be driven from one OS thread; set KILLPOINT_THREADS=real to lift this limit"

_abandoned: list[object] = []
"""The stacks of threads that could not be unwound.  Freeing a greenlet would resume it."""


class ThreadEngine:
    """The `InProcessEngine` of a threaded program: the threads of one host's process.

    Args:
        machine: The host.
        program: The function of the main thread.  If it returns an awaitable, that runs on the world's kind of event loop.

    Attributes:
        deadlocked: Whether a deadlock has been reported.
        may_be_trio: Whether the program may still turn out to be a wrapper such as `lambda host: serve(host, 1)`.
        trio_main: The main task of such a program.  The machine continues it on the trio engine.
        in_trio_run: Whether the main thread waits in `trio.run` for that task.
        app_state: The arguments, environment and modules of a `killpoint.app`, which are swapped in while a thread runs.
        shelved: The threads that wait for a client's next call.  They are not among `threads`.  See `kept_thread.py`.
        held: The locks that are held.  They belong to the incarnation, so a kill frees even those that modules created.
        own_locks: The locks that the incarnation has created.  Other hosts do not use them.
        waiters: The threads that wait for a queue, by that queue.
        at_teardown: The functions that repair shared objects once the threads are gone.
    """

    def __init__(self, machine: EngineHost, program: Callable[[], object]) -> None:
        self.machine, self.world, self.clock = machine, machine.world, machine.clock
        self.halted = self.poisoned = self.finished = self.deadlocked = self.in_trio_run = False
        self.hands_over = False
        self.may_be_trio = self.world.config.loop == "trio"
        self.trio_main: RunCall | None = None
        self.app_state: AppState | None = None
        self.runnable: deque[SimThread] = deque()
        self.timers: list[tuple[float, int, SimThread, int]] = []
        self.timer_count = 0
        self.threads: dict[SimThread, None] = {}
        self.shelved: dict[SimThread, None] = {}
        self.held: dict[object, Hold] = {}
        self.own_locks: WeakSet[object] = WeakSet()
        self.waiters: dict[object, list[Any]] = {}
        self.at_teardown: list[Callable[[], None]] = []
        self.asyncio_tasks: WeakValueDictionary[int, asyncio.Task[Any]] = WeakValueDictionary()
        self.task_collector = TaskCollector(self.now())
        self.current: SimThread | None = None
        self._counts: dict[str, int] = {}
        self._error: BaseException | None = None
        self.has_failed_thread = False
        """Whether the uncaught exception came from another thread than the main one."""
        self._carrier = choose_carrier()
        self._os_thread = 0
        self._preemptor: Preemptor | None = None
        self._quiet_lines: QuietLines | None = None
        self.main = self.spawn(partial(self._run_process, program))

    def now(self) -> float:
        """Return the time on the host's clock, in seconds."""
        return self.world.now + self.clock.ahead

    def count(self, name: str) -> int:
        """Return the next number of a sequence that starts at 1 in each incarnation."""
        number = self._counts[name] = self._counts.get(name, 0) + 1
        return number

    def spawn(self, call: Callable[[], object]) -> SimThread:
        """Create a runnable thread."""
        thread = SimThread(self, call)
        self.threads[thread] = None
        self.runnable.append(thread)
        return thread

    def shelve(self, thread: SimThread) -> None:
        """Suspend the calling thread until `unshelve`, and schedule the others as if it had ended."""
        self.shelved[thread] = None
        del self.threads[thread]
        thread.leave()

    def unshelve(self, thread: SimThread) -> None:
        """Schedule a shelved thread as if it were new.  It keeps its identity and its local data."""
        thread.renumber()
        self.threads[thread] = None
        del self.shelved[thread]
        self.runnable.append(thread)

    def note_woken_worker(self) -> None:
        """Let the running thread be preempted from now on, because it may race with the job that it has just submitted."""
        if self._preemptor is not None:
            self._preemptor.on_woken_worker()

    def exit(self, error: BaseException | None) -> None:
        """End the process because of an uncaught exception, unless `error` is None."""
        if error is not None and not self.finished and not self.poisoned:
            self._error = error
            self.has_failed_thread = self.current is not self.main
            self.finish()

    def finish(self) -> None:
        """End the process without waiting for its other threads."""
        self.finished = self.halted = True

    def rule_out_trio(self) -> None:
        """Treat the program as a threaded one from now on.  See `may_be_trio`."""
        self.may_be_trio = False

    def end_trio_run(self) -> None:
        """Let the main thread return from `trio.run` in the next slice."""
        self.finished = self.in_trio_run = False

    @property
    def may_run_trio(self) -> bool:
        """Whether a trio loop may still get the locks that the program creates now."""
        return self.may_be_trio or (self.app_state is not None and self.world.config.loop == "trio" and len(self.threads) == 1)

    def interrupt_main(self, handler: Callable[[], None]) -> None:
        """Run a signal handler in the main thread, interrupting its wait.

        A main thread that has returned still runs handlers while it waits for the other threads.  A new thread takes its place for that.
        """
        main = self.main
        if not main.done:
            main.interrupt(handler)
            return

        def call_handler() -> None:
            try:
                handler()
            except SystemExit:  # the interpreter stops waiting for the other threads
                self.finished = self.halted = True

        self.main = self.spawn(call_handler)
        self.main.ident, self.main.public = main.ident, main.public

    @staticmethod
    def keeps_process_alive(thread: SimThread) -> bool:
        """Return False for a daemon, and for an idle worker of an executor, which Python stops at exit."""
        queue = _threads_queues.get(thread.public) if thread.public is not None else None
        return not thread.daemon and (queue is None or thread.waiting_for is not queue)

    def _start_exit_hooks(self) -> bool:
        """Run the main thread again for the hooks of `atexit`.  Return False if there are none, or if the program continues on trio."""
        state = state_of(self.machine)
        if self.trio_main is not None or not state.exit_hooks:
            return False
        ended, self.main = self.main, self.spawn(state.run_exit_hooks)
        self.main.ident = ended.ident
        return True

    def _run_process(self, program: Callable[[], Any]) -> None:
        try:
            self._run_main(program)
        except (SystemExit, KeyboardInterrupt) as error:
            if self.machine.is_normal_end(error):  # the status 143 after SIGTERM counts like 0
                return
            # These end the process without waiting for its other threads, unless the status is 0.
            if not self.poisoned and getattr(error, "code", 1) not in (None, 0):
                state_of(self.machine).run_exit_hooks()
            raise

    def _run_main(self, program: Callable[[], Any]) -> None:
        try:
            result = program()
        except RuntimeError as error:
            if self.may_be_trio:
                advise_async_def(error)
            raise
        if not inspect.isawaitable(result):
            return
        if self.world.config.loop == "asyncio":
            asyncio.run(result if inspect.iscoroutine(result) else _await(result))
        elif len(self.threads) == 1:
            self.trio_main = RunCall(_await, (result,))
        else:
            close_coroutine(result)
            raise TypeError('the program started threads and then returned a trio coroutine; set loop = "asyncio", or use trio.to_thread')

    # -- the interface of an engine ---------------------------------------------------------------

    def slice(self) -> float | None:
        """Run threads until all are parked."""
        if self._os_thread != get_ident():
            if self._os_thread and self._carrier is GreenletCarrier:
                self.world.drive.abort(RuntimeError(_OTHER_THREAD))
                return None
            self._os_thread = get_ident()
            self.world.drive.use_threads()
        self.halted = False
        runnable, timers = self.runnable, self.timers
        rounds = 0
        while rounds < _MAX_ROUNDS:
            rounds += 1
            now = self.world.now + self.clock.ahead  # a busy loop advances it
            while timers and (timers[0][0] <= now or timers[0][2].ticket != timers[0][3]):
                _, _, thread, ticket = heappop(timers)
                if thread.ticket == ticket:
                    thread.wake()
            if not runnable:
                self.may_be_trio = False
                if self.main.done and not any(map(self.keeps_process_alive, self.threads)):
                    if self._start_exit_hooks():
                        continue
                    self.finished = True
                    return None
                return timers[0][0] if timers else inf
            if len(runnable) > 1:
                batch: list[Any] = list(reversed(runnable))
                self.world.trap.order(batch)
                runnable.clear()
                runnable.extend(reversed(batch))
            remaining = len(runnable)
            while remaining:  # faster than a range
                remaining -= 1
                self._enter(runnable.popleft())
                if self.halted:
                    return None
        raise LivelockError(f"the host's threads ran {_MAX_ROUNDS:,} times without virtual time advancing: they must sleep or wait")

    def _enter(self, thread: SimThread) -> None:
        if thread.carrier is None:
            thread.carrier = self._carrier(thread.run)
        noise = self.world.noise
        if noise.observer is not None:
            noise.observer.on_switch(self)
        self.current = thread
        if self.app_state is not None:
            self.app_state.enter()
        try:
            if ((noise.preempts and len(self.threads) > 1) or noise.collects) and not self.poisoned:
                self._preemptor = self._preemptor or Preemptor(self)
                self._preemptor.enter(thread)
            else:
                self.enter_unpreempted(thread)
        finally:
            if self.app_state is not None:
                self.app_state.leave()
        self.current = None
        if thread.done:
            self._forget(thread)

    def enter_unpreempted(self, thread: SimThread) -> None:
        """Run a thread for which no preemption needs line events."""
        assert thread.carrier is not None
        if self.poisoned or len(self.threads) == 1:
            thread.loop_watch = None
        if thread.loop_watch is not None and self._quiet_lines is None:
            self._quiet_lines = QuietLines(self.world.config.preemption)
        if self._quiet_lines is None:
            thread.carrier.enter()
        else:
            self._quiet_lines.enter(thread)

    def _forget(self, thread: SimThread) -> None:
        self.threads.pop(thread, None)  # Ctrl-C may have arrived in `shelve`
        thread.carrier = thread.call = thread.loop_watch = thread.on_wait = None
        if thread.public is not None:
            _threads_queues.pop(thread.public, None)  # type: ignore[attr-defined]  # or the interpreter would join it at exit
            vars(thread.public)["_is_stopped"] = True
        for joiner in thread.joiners:
            joiner.wake()

    def next_deadline(self) -> float:
        """Return when the next slice is due by the host's clock, or `-inf` if a thread is runnable now."""
        timers = self.timers
        while timers and timers[0][2].ticket != timers[0][3]:
            heappop(timers)
        return -inf if self.runnable else timers[0][0] if timers else inf

    def list_timers(self) -> list[float]:
        """Return the seconds until each pending sleep or timeout ends, in the threads and in their asyncio loops."""
        timers = [deadline - self.now() for deadline, _, thread, ticket in self.timers if thread.ticket == ticket]
        loops: dict[Any, None] = dict.fromkeys(task.get_loop() for task in list(self.asyncio_tasks.values()))
        for loop in loops:
            timers += [handle.when() - self.clock.monotonic() for handle in loop._scheduled if not handle.cancelled()]
        return [seconds for seconds in timers if seconds < inf]

    def call(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        """Return the coroutine if the caller is in an asyncio loop.  Otherwise run it, and return its result."""
        return coroutine if asyncio._get_running_loop() is not None else run_to_end(coroutine)

    def call_at_once(self, coroutine: Coroutine[Any, Any, None]) -> Any:
        """Run a coroutine that has no waiter, and return an awaitable that does nothing."""
        run_to_end(coroutine)
        return DONE

    def create_waiter(self) -> ThreadWaiter:
        """Return a waiter for the calling thread, or for its current asyncio task."""
        return ThreadWaiter()

    def create_limiter(self) -> TimeLimiter:
        """Return `asyncio.timeout`."""
        return asyncio.timeout

    def create_timeout(self, message: str) -> Exception:
        """Return an exception that is both Python's and trio's timeout."""
        return RequestTimeoutError(message)

    def checkpoint(self) -> Awaitable[None]:
        """Do nothing, because neither threads nor asyncio's tasks yield at a call that need not wait."""
        return DONE

    def halt(self, *, forever: bool) -> Awaitable[None]:
        """Leave a dead host's thread.  The injection point has already stopped the thread of a paused host."""
        if forever:
            calling_thread().leave()  # raises, because only teardown runs a dead host
        return DONE

    def has_ready_threads(self) -> bool:
        """Return True if a thread waits only for its turn."""
        return bool(self.runnable) or (self._preemptor is not None and self._preemptor.has_suspended_threads)

    def skip_turn(self) -> bool:
        """Return True if no other thread is runnable."""
        return not self.runnable

    def suspend(self) -> None:
        """End the current slice early.  The runnable threads wait for the next one."""
        self.halted = True

    def poison(self) -> None:
        """End the current slice, and never run the threads again."""
        self.halted = self.poisoned = True

    def error(self) -> BaseException | None:
        """Return the uncaught exception that ended the process, or None."""
        return self._error

    def where(self) -> str:
        """Return `file:line in function` for a busy thread, to report a livelock or flood."""
        for thread in (*self.runnable, *self.threads):
            for frame in reversed(thread.frames()):
                if is_program(frame.f_code.co_filename):
                    return f"{frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_name}"
        return "nowhere"

    def check_deadlocks(self) -> None:
        """Report a cycle of threads or tasks, once."""
        check_at_end(self)

    def list_waits(self) -> list[Wait]:
        """Return what each thread and asyncio task waits for."""
        return list_waits(self)

    def list_stacks(self) -> list[TaskStack]:
        """Return the stacks of the threads, and then those of the suspended asyncio tasks."""
        stacks = []
        for thread in self.threads:
            if entries := list_program_entries(list_running_frames() if thread is here.thread else thread.frames()):
                named = thread.public is not None or thread is self.main  # the simulator starts an unnamed thread for each operation
                stacks.append(TaskStack(thread.name if named else entries[0].frame.f_code.co_qualname, entries, "thread"))
        for task in list(self.asyncio_tasks.values()):
            if not task.done() and not getattr(task.get_coro(), "cr_running", False):
                frames = list_stack(task.get_coro())
                if entries := list_program_entries(frames):
                    stacks.append(TaskStack(task.get_name(), entries))
        return stacks

    def tear_down(self) -> None:
        """Unwind every thread and close every task."""
        self.poisoned = True
        if self._preemptor is not None:
            self._preemptor.close()
            self._preemptor = None
        if self._quiet_lines is not None:
            self._quiet_lines.close()
            self._quiet_lines = None
        reachable = self._carrier is not GreenletCarrier or self._os_thread == get_ident()
        self.threads.update(self.shelved)
        self.shelved.clear()
        while self.threads:
            thread = next(reversed(self.threads))
            thread.unwinds = 1
            if thread.carrier is not None and reachable and not thread.done:
                self._enter(thread)
            if thread in self.threads:
                if thread.carrier is not None:
                    _abandoned.append(thread.carrier)
                self._forget(thread)
        for task in list(self.asyncio_tasks.values()):
            # A task's finalizer is written in C, so the finalizer tracker does not know it.  It would log during a later run.
            task._log_destroy_pending = task._log_traceback = False  # type: ignore[attr-defined]
            if (coroutine := task.get_coro()) is not None:
                close_coroutine(coroutine)
        for repair in self.at_teardown:
            repair()
        for table in (self.runnable, self.timers, self.held, self.waiters, self.at_teardown):
            table.clear()
        self._error = self.trio_main = self.app_state = self.current = None


async def _await(awaitable: Awaitable[object]) -> None:
    await awaitable
