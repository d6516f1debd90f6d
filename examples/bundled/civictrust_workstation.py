"""The operators' machine.  It creates the cluster's folder, and stands in for ssh and scp.

A POST runs `civictrust` with the parts of its path as arguments.  A GET returns the configuration of one process, or a file
of the backup.  A POST of `/copy` copies the cluster's folder to `/moved`, and a GET of `/moved` returns whether that exists.
"""

import io
import json
import os
import shutil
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
        if words == ["copy"]:
            shutil.copytree("/trust", "/moved")
            return 0, "", ""
        return civictrust(words), sys.stdout.getvalue(), sys.stderr.getvalue()

    def do_GET(self) -> None:
        name = self.path.strip("/")
        if name == "restored":
            self.reply(json.dumps(BACKUP_USED.is_set()).encode())
            return
        if name == "moved":
            self.reply(b"yes" if Path("/moved").exists() else b"")
            return
        if name in ("cluster.json", "nightly", "revocations.json"):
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
    count = int(os.environ.get("NODES", "3"))
    names = ["log", *(f"n{number + 1}" for number in range(count))]
    assert civictrust(["init", "/trust", "--issuers", ",".join(issuers), f"--nodes={count}"]) == 0
    assert civictrust(["address", *(f"{name}={name}:7100" for name in names)]) == 0
    sys.stdout, sys.stderr = Terminal(), Terminal()
    Server(("", 80), shell).serve_forever(poll_interval=None)


if __name__ == "__main__":
    main(Shell, sys.argv[1:])
