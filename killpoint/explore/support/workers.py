"""Start, watch and end worker processes.  Campaigns, crash sweeps, the determinism check, `sample` and `check` supply only their jobs.

A job is a function that gets the connection to the parent, and sends and receives pickled messages on it.  The connection is private to the
two processes, so nothing from a file or a network is unpickled.  A message that is an exception is raised in the parent.

- A worker ignores Ctrl-C, which a terminal sends to all processes.  The parent decides what happens then.
- A worker does not outlive its parent.  Linux kills it at once, and elsewhere it exits when it next uses its connection.
- A worker starts no thread, so its job can fork.
"""

import ctypes
import os
import signal
import subprocess
import sys
import warnings
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection, Pipe, wait
from typing import Any, Self

from ...sim.base.proxies import mark_real_proxies
from ...sim.base.user_errors import AuthorError, describe_user_error
from .time_limits import running_workers
from .user_modules import list_child_path

__all__ = [
    "ForkError",
    "Job",
    "Worker",
    "WorkerAuthorError",
    "WorkerDiedError",
    "WorkerError",
    "answer_calls",
    "messages",
    "wait_for_any",
]

type Job = Callable[[Connection], None]

POLL = 0.1
"""Seconds between two checks for a stop request while the parent waits for workers."""

_PR_SET_PDEATHSIG = 1
_BOOT = f"import sys; sys.path[:] = sys.argv[2:] or sys.path; from {__name__} import _main; _main(int(sys.argv[1]))"


class ForkError(Exception):
    """The process could not be forked: the system is out of processes, or an audit hook of the tested code forbids it."""


class WorkerError(RuntimeError):
    """A job raised an exception, or its process died."""


class WorkerAuthorError(WorkerError):
    """A job raised an `AuthorError`, so its message is written for the user, and the worker is not at fault."""


class WorkerDiedError(WorkerError):
    """A worker ended before its job did.  The message continues a sentence about the process: "ended with exit code 7"."""

    def __init__(self, worker: Worker, code: int) -> None:
        super().__init__(f"was ended by signal {-code}" if code < 0 else f"ended with exit code {code}")
        self.worker = worker


class _Finished:
    """The last message of a worker whose job has returned."""


class Worker:
    """A child process and the connection to it.  Leaving the `with` block kills the process."""

    def __init__(self, pid: int, connection: Connection, reap: Callable[[], int] | None = None) -> None:
        self.connection = connection
        self._pid = pid
        self._reap = reap or (lambda: os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        self._exit_code: int | None = None
        running_workers[pid] = os.getpid()

    @classmethod
    def spawn(
        cls, job: Job, *, python: str | None = None, env: Mapping[str, str] | None = None, pass_fds: Iterable[int] = (), **streams: Any
    ) -> Self:
        """Run `job` in a new interpreter, which inherits no Python state.  Cost: up to a second, and 80 MB.

        Args:
            job: A function that can be pickled, and that is not in `__main__`.
            python: The interpreter.  The default is this one, with its options.
            env: The environment.  The default is this one, with the import path of this process.
            pass_fds: The descriptors that the worker inherits.
            **streams: `stdout` and `stderr`, as for `subprocess.Popen`.

        Raises:
            OSError: the interpreter cannot be started.
        """
        interpreter = [python] if python else [sys.executable, *subprocess._args_from_interpreter_flags()]  # type: ignore[attr-defined]
        import_path = list_child_path() if env is None else ()
        env = mark_real_proxies(os.environ if env is None else env)
        ours, theirs = Pipe()
        with theirs, _sigint_blocked():
            command = [*interpreter, "-c", _BOOT, str(theirs.fileno()), *import_path]
            descriptors = [theirs.fileno(), *pass_fds]
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, env=env, pass_fds=descriptors, **streams)  # noqa: S603
        worker = cls(process.pid, ours, process.wait)
        worker.send(job)
        return worker

    @classmethod
    def fork(cls, job: Job) -> Self:
        """Run `job` in a copy of this process, which starts at once and has even the classes of a notebook's cells.

        Raises:
            ForkError: no process was made.
        """
        _flush_output()  # or both processes would write it
        ours, theirs = Pipe()
        with theirs, _sigint_blocked():
            try:
                # Python warns about forking with threads.  The watchdog and Jupyter both have threads, and both handle a fork.
                with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                    pid = os.fork()
            except Exception as error:
                raise ForkError(describe_user_error(error)) from error
            if not pid:
                try:
                    ours.close()
                    _run_job(job, theirs)
                finally:
                    os._exit(1)  # never unwind into the parent's code
        return cls(pid, ours)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def send(self, message: object) -> None:
        """Send a message to the job.  If the worker has died, the next `receive` reports that."""
        with suppress(OSError):
            self.connection.send(message)

    def receive(self) -> Any:
        """Wait for the next message of the job, and return it.  Raise it if it is an exception.

        Raises:
            WorkerError: the job raised an exception.
            WorkerDiedError: the process has ended.
        """
        try:
            message = self.connection.recv()
        except EOFError, OSError:
            raise WorkerDiedError(self, self.kill()) from None
        if isinstance(message, Exception):
            raise message
        return message

    def call[T](self, function: Callable[[], T]) -> T:
        """Return the result of `function()` in a worker whose job is `answer_calls`.  Raise as `receive` does."""
        self.send(function)
        result: T = self.receive()
        return result

    def has_died(self) -> bool:
        """Return True if a worker that owes no message has ended."""
        if self._exit_code is None and self.connection.poll():
            self.kill()
        return self._exit_code is not None

    def join(self) -> int:
        """Close the connection, wait until the process has exited, and return its exit code."""
        self.connection.close()
        if self._exit_code is None:
            running_workers.pop(self._pid, None)
            self._exit_code = self._reap()
        return self._exit_code

    def kill(self) -> int:
        """End the process at once, and return its exit code."""
        self.send_kill()
        return self.join()

    def send_kill(self, number: int = signal.SIGKILL) -> None:
        """End the process without waiting for it.  Another signal can ask it to answer early."""
        if self._exit_code is None:
            with suppress(ProcessLookupError):
                os.kill(self._pid, number)


def wait_for_any(workers: Collection[Worker], timeout: float | None = None) -> list[Worker]:
    """Return the workers that have sent a message or died.  Wait at most `timeout` seconds for the first."""
    ready = wait([worker.connection for worker in workers], timeout)
    return [worker for worker in workers if worker.connection in ready]


def messages(workers: Iterable[Worker], stop: Callable[[], bool] = lambda: False) -> Iterator[tuple[Worker, Any]]:
    """Yield each message with its sender, until all jobs have returned or `stop` returns True.  Raise as `Worker.receive` does."""
    running = list(workers)
    while running and not stop():
        for worker in wait_for_any(running, POLL):
            try:
                message = worker.receive()
            except WorkerDiedError:
                if stop():  # `timeout` and CI runners send SIGTERM to the whole process group
                    return
                raise
            if isinstance(message, _Finished):
                running.remove(worker)
            else:
                yield worker, message


@contextmanager
def _sigint_blocked() -> Iterator[None]:
    """Delay Ctrl-C inside the block.  A process that starts there inherits the delay, until it is ready to ignore the signal."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def _flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):  # it is missing, broken or closed
            stream.flush()


# -- in a worker ------------------------------------------------------------------------------------


def answer_calls(parent: Connection) -> None:
    """Be the job that calls each function that the parent sends, and sends back the result."""
    while True:
        function = parent.recv()
        try:
            parent.send(function())
        except Exception as error:  # noqa: BLE001  # the parent raises it
            parent.send(_make_portable(error))


def _main(fd: int) -> None:
    """Run the job of a spawned worker.  `fd` stays open, so the parent sees the connection close only when the process has ended."""
    os.set_inheritable(fd, False)
    _run_job(lambda parent: parent.recv()(parent), Connection(os.dup(fd)))


def _run_job(job: Job, parent: Connection) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGINT])
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    last: object = _Finished()
    try:
        job(parent)
    except Exception as error:  # noqa: BLE001  # the parent raises it
        last = _make_portable(error)
    _flush_output()
    with suppress(OSError):  # the parent has closed the connection
        parent.send(last)


def _make_portable(error: Exception) -> WorkerError:
    """Return an exception as text, because the parent may be unable to import its class."""
    if isinstance(error, AuthorError):
        return WorkerAuthorError(str(error))
    return WorkerError(describe_user_error(error))
