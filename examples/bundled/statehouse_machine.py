"""An operator's script around `statehoused`, which follows the manual's steps to back up and restore.

With the argument `vault`, it is the other machine, which keeps the backups.
"""

import os
import signal
import socket
import sys
import time
from contextlib import ExitStack, suppress
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.metadata import entry_points
from io import BytesIO
from pathlib import Path
from urllib.request import urlopen
from zipfile import ZipFile

DATA = Path("data")
UNUSABLE = 3
statehoused = entry_points(group="console_scripts")["statehoused"].load()


class Vault(BaseHTTPRequestHandler):
    backups = {0: b""}  # by time, since an old upload can arrive late

    def do_POST(self) -> None:
        size = int(self.headers.get("Content-Length", -1))
        backup = self.rfile.read(size)
        if len(backup) == size:
            self.backups[int(self.path[1:])] = backup
            self.reply(b"")

    def do_GET(self) -> None:
        self.reply(self.backups[max(self.backups)])

    def reply(self, body: bytes) -> None:
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))


def back_up() -> None:
    backup = BytesIO()
    with ZipFile(backup, "w") as archive:
        for path in sorted(DATA.glob(os.environ.get("BACKUP_FILES", "**/*"))):
            archive.write(path, path.relative_to(DATA))
    urlopen(f"http://vault/{time.time_ns()}", backup.getvalue(), timeout=2).close()


def create_store(folder: Path) -> None:
    os.environ["STATEHOUSE_DATA_DIR"] = str(folder)
    code = statehoused(["--init"])
    os.environ["STATEHOUSE_DATA_DIR"] = str(DATA)
    if code:
        raise OSError(f"statehoused --init exits with {code}")


def restore() -> None:
    """Unpack the newest backup under a new name, so that the daemon never sees a part of it. Without one, create a store."""
    with urlopen("http://vault/", timeout=2) as response:
        backup = response.read()
    folder = Path(f"restoring-{time.time_ns()}")
    folder.mkdir()
    if backup:
        ZipFile(BytesIO(backup)).extractall(folder)
    if not any(folder.iterdir()):
        create_store(folder)
    os.sync()
    folder.rename(DATA)
    os.sync()


def serve_until_backup(connections: ExitStack) -> list[socket.socket]:
    """Run the daemon, stop it when operators ask for a backup, and return their connections. Exit if it ends otherwise."""
    listener = connections.enter_context(socket.create_server(("", 2222)))
    listener.setblocking(False)
    consoles, operators = [], []

    def poll(*_: object) -> None:  # a timer calls it, because a simulated host cannot start trio beside another thread
        with suppress(OSError):
            while True:
                consoles.append(connections.enter_context(listener.accept()[0]))
                consoles[-1].setblocking(False)
                consoles[-1].send(b">")
        for console in consoles:
            with suppress(OSError):
                if console.recv(1):
                    operators.append(console)
        if operators:
            signal.setitimer(signal.ITIMER_REAL, 0)
            signal.raise_signal(signal.SIGTERM)

    signal.signal(signal.SIGALRM, poll)
    signal.setitimer(signal.ITIMER_REAL, 0.2, 0.2)
    while (code := statehoused([])) == UNUSABLE:  # as on a restored directory with a full disk, which systemd repeats too
        time.sleep(1)
    if code or not operators:
        sys.exit(code)
    return operators


def operate() -> None:
    while not DATA.exists():
        try:
            restore()
        except OSError, HTTPException:
            time.sleep(0.2)
    with suppress(OSError):
        sys.stderr = Path("statehoused.log").open("a", encoding="utf-8")  # noqa: SIM115  # a full disk hits the log too
    while True:
        with ExitStack() as connections:
            operators = serve_until_backup(connections)
            with suppress(OSError, HTTPException):
                back_up()
                for console in operators:
                    console.send(b".")


if __name__ == "__main__":
    if sys.argv[1:] == ["vault"]:
        ThreadingHTTPServer(("", 80), Vault).serve_forever()
    operate()
