"""Call the `final` operations, once for each combination of their listed arguments."""

from collections.abc import Iterator, Mapping
from itertools import count, product

from ...properties.history import INFO
from ..scenario import OperationSpec
from ..scenario.keys import list_finals, list_values
from ..scenario.placeholders import fill
from .caller import Caller, Probe
from .read_back import ATTEMPTS, PAUSE

__all__ = ["call_final", "list_final_calls"]


def list_final_calls(operations: Mapping[str, OperationSpec], client: str) -> Iterator[Probe]:
    """Yield the calls of the final operations that are not part of the read-back."""
    for spec in list_finals(operations):
        for values in product(*map(list_values, spec.arguments.values())):
            yield Probe(spec.name, {name: fill(value, count(1)) for name, value in zip(spec.arguments, values, strict=True)}, client)


def call_final(caller: Caller, probe: Probe) -> None:
    """Make a final call, and repeat it after an unknown outcome.  Its first attempt may meet a connection that a fault has broken.

    A reference to an earlier result stands for each such result.
    """
    for arguments in caller.clients.results.expand(caller.operations[probe.operation], probe.arguments):
        _call_until_known(caller, probe._replace(arguments=arguments))


def _call_until_known(caller: Caller, probe: Probe) -> None:
    for attempt in range(ATTEMPTS):
        if attempt:
            caller.wait(PAUSE)
        [result] = caller.call(probe)
        if result.end is None or result.outcome is not INFO:
            return
