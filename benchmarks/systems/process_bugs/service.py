"""Provide the WSGI adapter, the supervisor and the file helpers that the programs share.  Nothing here has a planted bug."""

import fcntl
import json
import multiprocessing
import multiprocessing.connection
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import unquote
from wsgiref.simple_server import make_server
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

CORRECTED = os.environ["VARIANT"] == "correction"
DATA = Path("data")  # exists durably before the first start
FORK = multiprocessing.get_context("fork")
POLL_SECONDS = 0.2


def route(*functions: Callable[..., object]) -> WSGIApplication:
    """Return an application that answers `/name?[1,2]` with `name(1, 2)` as JSON."""
    routes = {f"/{function.__name__}": function for function in functions}

    def application(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        function = routes.get(environ["PATH_INFO"])
        if function is None:
            start_response("404 Not Found", [("Content-Length", "0")])
            return []
        arguments = json.loads(unquote(environ["QUERY_STRING"]))
        body = json.dumps(function(*arguments)).encode()
        start_response("200 OK", [("Content-Length", str(len(body)))])
        return [body]

    return application


def serve(*functions: Callable[..., object]) -> None:
    """Serve the functions in this process, one request at a time."""
    make_server("0.0.0.0", 8000, route(*functions)).serve_forever()


def supervise(*targets: Callable[[], None]) -> None:
    """Run each target in a child process, and start it again whenever it ends."""
    children = {}

    def start(target: Callable[[], None]) -> None:
        child = FORK.Process(target=target)
        child.start()
        children[child.sentinel] = (child, target)

    for target in targets:
        start(target)
    while True:
        for sentinel in multiprocessing.connection.wait(list(children)):
            child, target = children.pop(sentinel)
            child.join()
            start(target)


@contextmanager
def hold_flock() -> Iterator[None]:
    """Exclude other processes.  The kernel releases the lock if its holder dies."""
    with (DATA / "flock").open("a") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def sync(path: Path) -> None:
    """Make a file's content or a directory's names durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def load(path: Path, default: object = None) -> object:
    """Parse a JSON file.  Return `default` if it is missing."""
    try:
        return json.loads(path.read_text())
    except FileNotFoundError:
        return default


def replace(path: Path, value: object) -> None:
    """Replace a JSON file atomically.  The caller must sync the directory to make the change durable."""
    temporary = DATA / f"{path.name}.{os.getpid()}.tmp"
    # After a power loss, an old temporary name may still refer to the published file.
    temporary.unlink(missing_ok=True)
    temporary.write_text(json.dumps(value))
    sync(temporary)
    temporary.replace(path)


def list_files(suffix: str) -> list[Path]:
    """Return the data files with this suffix, sorted by name."""
    return sorted(path for path in DATA.iterdir() if path.suffix == suffix)


def read() -> list[object]:
    """Return the content of each finished item."""
    return [load(path) for path in list_files(".done")]
