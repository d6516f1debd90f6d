"""`civictrust stop`: stop a process that runs on this machine."""

from argparse import Namespace
from pathlib import Path

from ....real.service import background
from ....real.service.lifecycle import ServiceError
from .arguments import GOOD
from .errors import BadInputError, UnhealthyError
from .installation import LOCK, NODE, Node, read
from .output import show
from .serve import folder_of, is_serving


def run(options: Namespace) -> int:
    """Stop the process, or confirm that it is not running."""
    folder = folder_of(options)
    try:
        process = background.stop(folder / LOCK, options.timeout, force=options.force)
    except ServiceError as error:
        advice = "it is stuck in the kernel, so restart its machine" if options.force else "it is hung, so repeat the command with --force"
        raise UnhealthyError(f"{error}; {advice}") from None
    if process is None and _serves_elsewhere(folder):
        raise UnhealthyError(f"{folder.name} is still running from another folder or machine; run this command there")
    message = f"{folder.name} was not running" if process is None else f"{folder.name} has stopped (process {process})"
    show(options, {"name": folder.name, "process": process}, [message])
    return GOOD


def _serves_elsewhere(folder: Path) -> bool:
    try:
        return is_serving(read(folder / NODE, Node))
    except BadInputError:  # A damaged file has no address to ask, and must not keep a script from stopping the other processes.
        return False
