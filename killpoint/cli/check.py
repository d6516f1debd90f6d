"""`killpoint check FILE --model NAME`: check a recorded history and explain any violation.

Specifications are checked for linearizability or `--consistency NAME`, transactions for `--isolation LEVEL`, and workloads for their own
guarantees.  Several models can be given at once.  `--html OUT` draws the history.  A FILE of `-` means standard input.

`killpoint/checking/runner.py` reads the history and runs the checkers, as it does for `killpoint.check`.  This module makes sure that the
command ends with an answer.  Deciding linearizability is NP-complete, so a small file can need more time and memory than any machine
has.  A user's specification can also loop for ever.  Three layers stop a check, and each covers a gap in the one before:

1. A search polls its deadline between steps.  That does not help while the file is read, or within one slow step.
2. `Limits` raises `Interrupted` from a timer signal.  Python handles signals only between bytecodes, so that does not end a long C call.
3. A user's specification therefore runs in a child process, which can be killed.  The built-in checkers do not need one.

Each layer expires a little later than the one inside it, because the inner layer can say more about what was left undecided.

An exceeded limit says nothing about the history, so its verdict is `unknown`.  An unreadable file or a faulty specification is bad
input, and gets no verdict.  A script can thus rely on exit code 1 to mean a violation.
"""

import os
import threading
import traceback
from argparse import Namespace
from collections.abc import Callable, Sequence
from pathlib import Path
lazy from multiprocessing.connection import Connection

from ..checking import Question, examine, fitting, models, none_fits
from ..checking.limits import DEFAULT_TIMEOUT, GRACE, Limits, available_megabytes
from ..checking.user_models import is_user_model
from ..errors import is_bad_input
from ..explore.support.time_limits import TimeLimit
from ..properties._support.interruption import Interrupted
from ..properties.readers import ReadError, read_history
from ..properties.registry import INSTALLED
from ..properties.verdict import Status, Verdict
from ..report.verdicts import verdict_lines
from .arguments import VALID, UsageError
from .console import exit_code_for, print_json, refuse_unwritable, report_slow_checks, show, verdict_to_dict
from .plugins import load_and_warn
from .read_progress import ReadProgress
from .stdin import spool_stdin
lazy from ..explore.support.workers import Worker, WorkerDiedError, WorkerError, messages
lazy from ..visualize import Picture

__all__ = ["run"]

_MEMORY_SHARE = 0.5
"""The share of the available memory that a check may use without `--memory`.

Memory is only sampled, and a growing table can double between two samples.  The margin lets the check end as `unknown` before the
machine swaps or the kernel kills the process.
"""

_OUTER_GRACE = 1.0
"""Seconds by which the limit on the whole check follows the models' own limits, so that a model can still return its verdict."""


def run(options: Namespace) -> int:
    """Check one file, or list the models."""
    if options.list:
        load_and_warn(INSTALLED)
        described = models()
        if options.json:
            print_json(described)
        else:
            show(f"{name:<16} {text}" for name, text in described.items())
        return VALID
    if options.file is None:
        raise UsageError(f"check needs a FILE and --model NAME; models are {', '.join(models())}")
    if options.timeout is None:
        options.timeout = DEFAULT_TIMEOUT
    name = str(options.file)  # taken now, because `spool_stdin` replaces `-` with a temporary path that means nothing to the user
    model = ",".join(options.model or ())
    try:
        with report_slow_checks(), spool_stdin(options.file, options.timeout) as options.file:
            verdict = _validate_and_check(name, model, options)
    except Interrupted as stop:  # reading standard input timed out; later stages handle their own limits
        verdict = Verdict(model or name, Status.UNKNOWN, str(stop))
    if options.json:
        print_json({"file": name, "model": model, **verdict_to_dict(verdict)})
    else:
        show(verdict_lines(verdict), fitted=True)
        show([f"The picture is in {options.html}"] if options.html is not None and options.html.exists() else [])
    return exit_code_for(verdict.status)


def _validate_and_check(name: str, model: str, options: Namespace) -> Verdict:
    """Validate the arguments, then check the file that the user calls `name`."""
    if not options.file.exists():
        raise UsageError(f"{options.file} cannot be read: No such file or directory")
    if not model:
        raise UsageError(f"--model is missing: {_suggest_models(name, options)}")
    if options.html is not None:  # now, so that a long check does not end with a page that cannot be saved
        refuse_unwritable(options.html, options.file)
        refuse_unwritable(options.html, Path(model.rpartition(":")[0]))
    return _check_file(model, options)


def _suggest_models(name: str, options: Namespace) -> str:
    """Suggest the models that know every function in the file, or all models if the file cannot be read.

    The command never picks a model itself.  Several models know the same functions, and a pass under the wrong one would mislead.
    """
    candidates = [*models()]
    try:
        with Limits(options.timeout), ReadProgress(quiet=options.json) as progress:
            history = read_history(options.file, progress, gaps=True, ignored=options.ignore)
            called = dict.fromkeys(operation.function for operation in history.operations)
        candidates = fitting(called)
    except ReadError, Interrupted, MemoryError:
        pass  # the file is read only for a hint, and the error to report is the missing model
    if not candidates:
        return none_fits(called)
    return f"say what {name} is a history of, with one of {', '.join(candidates)}"


def _check_file(model: str, options: Namespace) -> Verdict:
    """Check the file.  A user's specification runs in a child process, so that it can be killed if it hangs."""
    if not any(is_user_model(name.strip()) for name in model.split(",")):
        return _check_within_limits(model, options)
    seconds = _sum_timeouts(model, options) + GRACE
    verdict = run_in_child(lambda: _check_within_limits(model, options), seconds, counts_cpu=options.timeout is DEFAULT_TIMEOUT)
    if verdict is None:
        why = f"not decided within {options.timeout:g} s, before the deadline, and the specification had to be killed"
        verdict = Verdict(model, Status.UNKNOWN, why)
    return verdict


def _sum_timeouts(model: str, options: Namespace) -> float:
    """Return the seconds that the comma-separated models may take together."""
    return len(model.split(",")) * float(options.timeout)


def run_in_child(work: Callable[[], Verdict], seconds: float, *, counts_cpu: bool = False) -> Verdict | None:
    """Return the verdict of `work` from a forked process.  Kill the process and return None after `seconds`.

    No signal interrupts a C call such as `sum(range(10**12))`.  Without `fork`, `work` runs in this process.  It also does so beside other
    threads, because the child would inherit their locks with no thread to release them.

    Raises:
        ReadError: `work` cannot read the history.
        UsageError: `work` rejected other input, or the process ended without a verdict.
    """
    if not hasattr(os, "fork") or threading.active_count() > 1:
        return work()

    def send_verdict(parent: Connection) -> None:
        try:
            parent.send(work())
        except ReadError as error:
            parent.send(error)
        except Exception as error:
            if not is_bad_input(error):
                traceback.print_exc()
                raise
            parent.send(UsageError(str(error)))

    limit = TimeLimit(seconds, counts_cpu=counts_cpu)
    try:
        with Worker.fork(send_verdict) as worker:
            verdicts = [verdict for _, verdict in messages([worker], limit.is_reached)]
    except WorkerDiedError as error:
        raise UsageError(f"the process that ran the specification {error}, without an answer") from None
    except WorkerError as error:
        raise UsageError(f"the process that ran the specification failed: {error}") from None
    return verdicts[0] if verdicts else None


def _check_within_limits(model: str, options: Namespace) -> Verdict:
    """Check the file under the time and memory limits, and draw it if asked.  Return `unknown` if a limit is exceeded."""
    memory = options.memory
    if memory is None:
        available = available_megabytes()
        memory = None if available is None else available * _MEMORY_SHARE
    try:
        # Each model has its own timeout.  This outer limit covers the rest, such as reading the file.
        further_seconds = _sum_timeouts(model, options) - options.timeout
        with Limits(options.timeout, memory, grace=further_seconds + _OUTER_GRACE):
            question = Question.of(model, options.isolation, options.consistency, _parse_options(options.option))
            question = question.declare_faults(options.fault_error)
            with ReadProgress(quiet=options.json) as progress:
                examined = examine(options.file, question, options.timeout, gaps=options.gaps, ignored=options.ignore, told=progress)
    except Interrupted as stop:
        return Verdict(model, Status.UNKNOWN, str(stop))
    except MemoryError:
        return Verdict(model, Status.UNKNOWN, "not decided, because the check ran out of memory")
    # Drawing is outside the limits, so a slow picture cannot turn a verdict into `unknown`.
    if options.html is not None:
        try:
            Picture.of(examined, f"{options.file.name}, {model}", options.timeout).save(options.html)
        except OSError as error:
            raise UsageError(f"--html: {options.html} cannot be written: {error.strerror or error}") from None
    return examined.verdict


def _parse_options(words: Sequence[str]) -> dict[str, str]:
    """Parse `NAME=VALUE` words into a dictionary."""
    settings = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not equals:
            raise UsageError(f"--option takes NAME=VALUE, not {word}")
        settings[name] = value
    return settings
