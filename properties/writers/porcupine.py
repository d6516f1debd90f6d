"""Write histories in the two formats that Porcupine's tests (`porcupine_test.go`) read.

One is the log of Jepsen's etcd test, for a register of natural numbers.  The other is for a key-value store of strings::

    INFO  jepsen.util - 0	:invoke	:cas	[1 2]
    {:process 0, :type :invoke, :f :put, :key "0", :value "x"}

Porcupine treats an operation without a completion as one that may have happened, which matches `info`.  Two kinds of operation are dropped,
which does not change the verdict:

- Failed operations, which the formats cannot express.  A compare-and-set whose comparison failed is kept.
- Reads without a result.  Porcupine's store parser would treat them as reads of an empty value, and they slow its register search about a
  thousandfold.

Each process name gets its own number, because Porcupine's processes never continue after an unknown outcome.  Numbers must fit in 63 bits
and lines must be shorter than 4,096 bytes.  Otherwise its parsers panic or treat all larger numbers as equal.
"""

import re
from collections.abc import Callable, Iterator, Sequence

from ..history import Complete, History, Incident, Invoke, Operation, Outcome, Value, render
from .export import Export, ExportError, common_loss_notes, number_processes, renumbering_notes

__all__ = ["export_porcupine"]

REGISTER = frozenset({"read", "write", "cas"})
STORE = frozenset({"get", "put", "append"})
GREATEST = (1 << 63) - 1
LONGEST_LINE = 4096
LONGEST_ERROR = 200
UNWRITABLE = re.compile(r'["\\\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]')


def export_porcupine(history: History) -> Export:
    """Encode the history of a register or a key-value store for Porcupine.

    Raises:
        ExportError: The history has other functions, or values that the format cannot hold.
    """
    functions = sorted({operation.function for operation in history.operations})
    if REGISTER.issuperset(functions):
        line = _format_log_line
    elif STORE.issuperset(functions):
        line = _format_store_line
    else:
        raise _no_model_error(functions)
    unanswered = {one.id for one in history.operations if one.function in ("read", "get") and not one.ok}
    failed = {one.id for one in history.operations if one.id not in unanswered and _is_inexpressible_failure(one)}
    if len(unanswered) + len(failed) == len(history.operations):
        raise ExportError("nothing would be left for Porcupine: every operation failed, or is a read without an answer")
    notes = [*common_loss_notes(history), *renumbering_notes(number_processes(history))]
    if any(event.time for event in history):
        notes.append("times were left out")
    if unanswered:
        notes.append(f"reads without a result were left out, because they reveal nothing ({len(unanswered)})")
    if failed:
        notes.append(f"operations that failed were left out: they did not happen, which the format cannot say ({len(failed)})")
    if any(one.function == "cas" and one.outcome is Outcome.FAIL and one.id not in failed for one in history.operations):
        notes.append("Porcupine assumes that a failed cas failed its comparison (in Killpoint: --option failed-cas-observes=true)")
    if any(isinstance(event, Incident) for event in history):
        notes.append("only the names of incidents were written" if line is _format_log_line else "incidents were left out")
    return Export([*_format_lines(history, unanswered | failed, line)], tuple(notes))


def _no_model_error(functions: Sequence[str]) -> ExportError:
    known = "Porcupine's tests read registers (read, write, cas) and stores (get, put, append)"
    others = [name for name in functions if name not in REGISTER | STORE]
    if others:
        return ExportError(f"{known}, and this has {others[0]}")
    both = f"{next(name for name in functions if name in REGISTER)} as well as {next(name for name in functions if name in STORE)}"
    return ExportError(f"{known}, and this has {both}")


def _is_inexpressible_failure(operation: Operation) -> bool:
    if operation.outcome is not Outcome.FAIL:
        return False
    # A cas that failed with an error, and not in its comparison, reveals nothing about the register.
    return operation.function != "cas" or operation.error is not None


def _format_lines(history: History, left_out: set[int], line: Callable[[Operation, int, str], str]) -> Iterator[bytes]:
    numbers = number_processes(history)
    for event in history:
        if isinstance(event, Invoke | Complete) and event.operation not in left_out:
            kind = "invoke" if isinstance(event, Invoke) else event.outcome.value
            operation = history.operation(event.operation)
            written = line(operation, numbers[event.process], kind).encode() + b"\n"
            if len(written) >= LONGEST_LINE:
                raise _export_error(operation, f"its line would have {len(written)} bytes, and Porcupine reads less than {LONGEST_LINE}")
            yield written
        elif isinstance(event, Incident) and line is _format_log_line and " " not in event.kind and event.kind.isprintable():
            yield f"INFO  jepsen.util - :nemesis\t:info\t:{event.kind}\tnil\n".encode()


def _format_log_line(operation: Operation, process: int, kind: str) -> str:
    function, argument = operation.function, operation.argument
    if function == "cas":
        if not isinstance(argument, tuple) or len(argument) != 2:
            raise _export_error(operation, "the argument of a cas must be (expected, new)")
        value = f"[{_format_natural_number(operation, argument[0])} {_format_natural_number(operation, argument[1])}]"
    elif function == "write":
        value = _format_natural_number(operation, argument)
    else:
        value = _format_natural_number(operation, operation.result) if kind == "ok" and operation.result is not None else "nil"
    why = f"\t:{_format_one_line_error(operation.error)}" if operation.error and kind == "info" else ""
    return f"INFO  jepsen.util - {process}\t:{kind}\t:{function}\t{value}{why}"


def _format_natural_number(operation: Operation, value: Value) -> str:
    if type(value) is not int or not 0 <= value <= GREATEST:
        keys = " (write one log per key)" if isinstance(value, tuple) else ""
        raise _export_error(operation, f"{render(value)} is not a natural number of at most 63 bits{keys}")
    return str(value)


def _format_store_line(operation: Operation, process: int, kind: str) -> str:
    argument = operation.argument
    if operation.function == "get":
        key, value = argument, "nil" if kind != "ok" else _format_string(operation, "" if operation.result is None else operation.result)
    elif isinstance(argument, tuple) and len(argument) == 2:
        key, value = argument[0], _format_string(operation, argument[1])
    else:
        raise _export_error(operation, "the argument is not a pair of key and value")
    return f"{{:process {process}, :type :{kind}, :f :{operation.function}, :key {_format_string(operation, key)}, :value {value}}}"


def _format_string(operation: Operation, value: Value) -> str:
    if not isinstance(value, str) or UNWRITABLE.search(value):
        raise _export_error(operation, f"{render(value)} is not a string without quotes, backslashes or control characters")
    return f'"{value}"'


def _format_one_line_error(error: str) -> str:
    return UNWRITABLE.sub(" ", error).strip()[:LONGEST_ERROR]


def _export_error(operation: Operation, why: str) -> ExportError:
    return ExportError(f"Porcupine's format cannot hold operation {operation.id}, {operation.describe()}: {why}")
