"""The operators' machine.  It creates the cluster's folder, and stands in for ssh and scp.

A POST runs `civictrust` with the parts of its path as arguments.  A GET returns the configuration of one process, or a file
of the backup.
"""

import io
import json
import sys
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.metadata import distribution
from pathlib import Path
from urllib.parse import unquote

civictrust = distribution("killpoint").entry_points.select(group="console_scripts")["civictrust"].load()

BACKUP_USED = threading.Event()


class Terminal(threading.local):
    """A stream that keeps the output of each thread apart, because commands overlap."""

    def __init__(self) -> None:
        self.text = io.StringIO()

    def __getattr__(self, name: str) -> object:
        return getattr(self.text, name)


class Shell(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.reply(json.dumps(self.run([unquote(part) for part in self.path.split("/")[1:]])).encode())

    def run(self, words: list[str]) -> tuple[int, str, str]:
        return civictrust(words), sys.stdout.getvalue(), sys.stderr.getvalue()

    def do_GET(self) -> None:
        name = self.path.strip("/")
        if name == "restored":
            self.reply(json.dumps(BACKUP_USED.is_set()).encode())
            return
        if name in ("cluster.json", "nightly"):
            BACKUP_USED.set()
            self.reply(Path("/trust", name).read_bytes())
            return
        if not Path("/trust", name).exists():
            assert civictrust(["address", f"{name}={name}:7100"]) == 0, sys.stderr.getvalue()
        self.reply(Path("/trust", name, "node.json").read_bytes())

    def reply(self, body: bytes) -> None:
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()


class Server(ThreadingHTTPServer):
    def handle_error(self, *_: object) -> None:
        raise  # noqa: PLE0704  # a command's traceback must fail the run


def main(shell: type[Shell], issuers: list[str]) -> None:
    assert civictrust(["init", "/trust", "--issuers", ",".join(issuers)]) == 0
    assert civictrust(["address", *(f"{name}={name}:7100" for name in ("log", "n1", "n2", "n3"))]) == 0
    sys.stdout, sys.stderr = Terminal(), Terminal()
    Server(("", 80), shell).serve_forever(poll_interval=None)


if __name__ == "__main__":
    main(Shell, sys.argv[1:])
