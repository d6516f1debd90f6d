"""Start JupyterLab on loopback, and drive it in headless Chromium through the DevTools protocol."""

import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import time
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

from websockets.sync.client import ClientConnection, connect

BROWSER = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
LAB = shutil.which("jupyter-lab")
PATIENCE = 300
"""The seconds after which a wait fails.  No test that passes waits for it."""


def wait_for(what: str, look: Callable[[], Any]) -> Any:
    """Return the first true result of `look`."""
    deadline = time.monotonic() + PATIENCE
    while not (found := look()):
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(0.2)
    return found


class Tab:
    """A tab of the browser.  `lab` is the address of the server, with `{}` in place of a notebook's name."""

    def __init__(self, socket: ClientConnection, lab: str) -> None:
        self._socket = socket
        self._lab = lab
        self._numbers = count(1)
        self._session: dict[str, str] = {}
        self._errors: list[str] = []
        target = self.send("Target.createTarget", url="about:blank")
        self._session = self.send("Target.attachToTarget", flatten=True, **target)
        self.send("Emulation.setDeviceMetricsOverride", width=1400, height=1100, deviceScaleFactor=1, mobile=False)
        self.send("Runtime.enable")
        self.send("Target.setAutoAttach", autoAttach=True, waitForDebuggerOnStart=False, flatten=True)

    def list_errors(self) -> list[str]:
        """Return the uncaught JavaScript errors of embedded pages so far.  JupyterLab's own are left out."""
        self.evaluate("0")  # events are read only while a reply is awaited
        return self._errors

    def _handle_event(self, method: str | None, parameters: dict[str, Any]) -> None:
        if method == "Target.attachedToTarget" and parameters["targetInfo"]["type"] == "iframe":
            # A sandboxed frame can have its own process.  Enabling it also reports its earlier errors.
            self._socket.send(json.dumps({"id": next(self._numbers), "method": "Runtime.enable", "sessionId": parameters["sessionId"]}))
        elif method == "Runtime.exceptionThrown" and "about:srcdoc" in json.dumps(parameters):
            details = parameters["exceptionDetails"]
            self._errors.append(details.get("exception", {}).get("description", details["text"]))

    def send(self, method: str, **parameters: object) -> dict[str, Any]:
        number = next(self._numbers)
        self._socket.send(json.dumps({"id": number, "method": method, "params": parameters, **self._session}))
        while (reply := json.loads(self._socket.recv(PATIENCE))).get("id") != number:
            self._handle_event(reply.get("method"), reply.get("params", {}))
        return reply.get("result", {})  # an error, as during a navigation, leaves the caller waiting

    def evaluate(self, script: str) -> Any:
        reply = self.send("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        return reply.get("result", {}).get("value")

    def wait(self, script: str) -> Any:
        return wait_for(script, lambda: self.evaluate(script))

    def open(self, notebook: str) -> None:
        self.send("Page.navigate", url=self._lab.format(notebook))
        self.wait(f"jupyterapp.shell.currentWidget.context.path == '{notebook}' && jupyterapp.shell.currentWidget.context.isReady")
        self.wait("!document.querySelector('#jupyterlab-splash')")

    def command(self, name: str, **arguments: object) -> None:
        self.evaluate(f"void jupyterapp.commands.execute({json.dumps(name)}, {json.dumps(arguments)})")

    def photograph(self, path: Path) -> Path:
        path.write_bytes(b64decode(self.send("Page.captureScreenshot")["data"]))
        return path


@contextmanager
def started(command: list[str], log: Path, environment: dict[str, str] | None = None) -> Iterator[Callable[[str, str], str]]:
    """Run a program for the block.  Yield a function that waits until a file has some text, and returns the file's content."""
    with log.open("w") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment, start_new_session=True)

    def read(pattern: str, expected: str) -> str:
        assert process.poll() is None, log.read_text()
        texts = [file.read_text() for file in log.parent.glob(pattern)]
        return next((text for text in texts if expected in text), "")

    try:
        yield lambda pattern, expected: wait_for(pattern, lambda: read(pattern, expected))
    finally:
        process.terminate()  # the server then stops its kernels
        with suppress(subprocess.TimeoutExpired):
            process.wait(60)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def write_json(path: Path, content: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(content))


@contextmanager
def open_lab(notebooks: Path, home: Path) -> Iterator[Tab]:
    """Serve the folder `notebooks`.  All state is kept in `home`, so no notebook is trusted."""
    assert LAB is not None
    assert BROWSER is not None
    kernel = {
        "argv": [sys.executable, "-m", "ipykernel_launcher", "-f", "{connection_file}"],
        "display_name": "Python",
        "language": "python",
    }
    write_json(home / "data/kernels/python3/kernel.json", kernel)
    settings = home / "config/lab/user-settings/@jupyterlab"
    write_json(settings / "apputils-extension/notification.jupyterlab-settings", {"fetchNews": "false", "checkForUpdates": False})
    write_json(settings / "notebook-extension/tracker.jupyterlab-settings", {"windowingMode": "none"})  # render cells that are out of view
    token = secrets.token_hex()
    environment = os.environ | {f"JUPYTER_{name.upper()}_DIR": str(home / name) for name in ("config", "data", "runtime")}
    environment |= {"JUPYTER_PATH": str(home / "data"), "IPYTHONDIR": str(home / "ipython"), "JUPYTER_TOKEN": token}
    server = [LAB, "--no-browser", "--allow-root", "--ip=127.0.0.1", "--port=0", "--expose-app-in-browser", f"--notebook-dir={notebooks}"]
    server += ["--LabApp.extension_manager=readonly", "--LabApp.news_url=None"]
    browser = [BROWSER, "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"]
    browser += ["--disable-component-update", "--disable-sync", "--remote-debugging-port=0", f"--user-data-dir={home / 'profile'}"]
    browser += ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    if os.geteuid() == 0:
        browser.append("--no-sandbox")
    with ExitStack() as stack:
        read_server = stack.enter_context(started(server, home / "lab.log", environment))
        read_browser = stack.enter_context(started(browser, home / "browser.log"))
        address = json.loads(read_server("runtime/jpserver-*.json", "}"))["url"]
        port, path = read_browser("profile/DevToolsActivePort", "/devtools/").split()
        socket = stack.enter_context(
            connect(f"ws://127.0.0.1:{port}{path}", max_size=None, proxy=None, open_timeout=PATIENCE, ping_interval=None)
        )
        yield Tab(socket, f"{address}lab/tree/{{}}?reset&token={token}")
