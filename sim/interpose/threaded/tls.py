"""`SSLContext.wrap_socket` over a simulated socket.  `ssl.SSLSocket` gives its descriptor to OpenSSL, so this class uses memory buffers."""

import errno
import ssl
from collections.abc import Callable
from contextlib import suppress
from socket import MSG_PEEK
from typing import Any, NoReturn, Self

from ...engines.busy_loops import EMPTY_READ
from ..network.host_socket import REAL_SOCKET, HostSocket, make_file

__all__ = ["TlsSocket"]

_CHUNK = 65_536
_HEADER = 5
"""The bytes of a TLS record's header.  The last two give its length."""


class TlsSocket:
    """A blocking or non-blocking TLS socket.  Other attributes are those of the `ssl.SSLObject`, or else of the plain socket."""

    def __init__(
        self,
        context: ssl.SSLContext,
        sock: HostSocket,
        server_side: bool = False,
        do_handshake_on_connect: bool = True,
        suppress_ragged_eofs: bool = True,
        server_hostname: str | None = None,
        session: ssl.SSLSession | None = None,
    ) -> None:
        self._socket, self._io_refs, self._closed = sock, 0, False
        self.do_handshake_on_connect, self.suppress_ragged_eofs = do_handshake_on_connect, suppress_ragged_eofs
        if context.check_hostname and not server_hostname:
            raise ValueError("check_hostname requires server_hostname")
        self._incoming, self._outgoing, self._unsent = ssl.MemoryBIO(), ssl.MemoryBIO(), b""
        self._missing = 0  # the bytes of the current record that have not arrived
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side, server_hostname, session)
        if do_handshake_on_connect and sock._simulated.core.has_peer:
            try:
                self.do_handshake()
            except OSError, ValueError:
                self.close()
                raise

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # libraries test `isinstance(sock, ssl.SSLSocket)`
        return ssl.SSLSocket

    @property
    def context(self) -> ssl.SSLContext:
        """The context.  A server can replace its listener's context, to rotate a certificate."""
        return self._tls.context

    @context.setter
    def context(self, context: ssl.SSLContext) -> None:
        self._tls.context = context

    def __getattr__(self, name: str) -> Any:
        if name in ("_tls", "_socket"):
            raise AttributeError(name)
        if name in ("sendto", "sendmsg", "recvfrom", "recvfrom_into", "recvmsg", "recvmsg_into"):
            raise AttributeError(f"{name} is not allowed on a TLS socket")
        return getattr(self._tls if hasattr(self._tls, name) else self._socket, name)

    def _flush(self) -> None:
        self._unsent += self._outgoing.read()
        while self._unsent:
            try:
                sent = self._socket.send(self._unsent)
            except BlockingIOError:
                raise ssl.SSLWantWriteError(ssl.SSL_ERROR_WANT_WRITE, "The operation did not complete (write)") from None
            self._unsent = self._unsent[sent:]

    def _receive_record(self) -> None:
        # Take at most one record, so that data which OpenSSL has not seen keep the socket readable for `select`.
        try:
            head = self._socket.recv(_HEADER, MSG_PEEK) if not self._missing else b""
            if len(head) == _HEADER:
                self._missing = _HEADER + int.from_bytes(head[3:])
            data = self._socket.recv(self._missing or _CHUNK)
        except BlockingIOError:
            raise ssl.SSLWantReadError(ssl.SSL_ERROR_WANT_READ, "The operation did not complete (read)") from None
        self._missing = max(self._missing - len(data), 0)
        if data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    def _run(self, call: Callable[..., Any], *args: Any) -> Any:
        """Call into OpenSSL, and move bytes between it and the socket until the call completes."""
        self._flush()
        while True:
            try:
                result = call(*args)
            except ssl.SSLWantReadError:
                self._flush()
                self._receive_record()
            except ssl.SSLError as error:
                if error.errno == ssl.SSL_ERROR_SSL:
                    with suppress(OSError):
                        self._flush()  # an alert gives the peer the reason
                raise
            else:
                with suppress(ssl.SSLWantWriteError):  # the next call sends the rest
                    self._flush()
                return result

    def do_handshake(self, block: bool = False) -> None:
        """Perform the handshake.  With `block`, wait even on a non-blocking socket."""
        timeout = self._socket.gettimeout()
        self._socket.settimeout(None if block and timeout == 0.0 else timeout)
        try:
            self._run(self._tls.do_handshake)
        finally:
            if self._socket.fileno() != -1:
                self._socket.settimeout(timeout)

    def connect(self, address: tuple[Any, ...]) -> None:
        """Connect, and perform the handshake unless it was disabled."""
        self._socket.connect(address)
        if self.do_handshake_on_connect:
            self.do_handshake()

    def connect_ex(self, address: tuple[Any, ...]) -> int:
        """Connect, and return an errno instead of raising."""
        error = self._socket.connect_ex(address)
        if not error and self.do_handshake_on_connect:
            self.do_handshake()
        return error

    def accept(self) -> tuple[TlsSocket, tuple[Any, ...]]:
        """Accept a connection and wrap it."""
        sock, address = self._socket.accept()
        return TlsSocket(self._tls.context, sock, True, self.do_handshake_on_connect, self.suppress_ragged_eofs), address

    def recv(self, size: int = 1024, flags: int = 0) -> bytes:
        """Return at most `size` decrypted bytes, or none at the end of the stream."""
        if flags:
            raise ValueError("non-zero flags not allowed in calls to recv() on a TLS socket")
        try:
            data: bytes = self._run(self._tls.read, size)
        except (ssl.SSLEOFError, ssl.SSLZeroReturnError) as error:
            if isinstance(error, ssl.SSLEOFError) and not self.suppress_ragged_eofs:
                raise
            data = b""
        if size and not data:
            self._socket._simulated.core.note_futile(EMPTY_READ)  # OpenSSL does not read an ended stream again
        return data

    def recv_into(self, buffer: Any, nbytes: int | None = None, flags: int = 0) -> int:
        """Receive into a buffer."""
        view = memoryview(buffer).cast("B")
        data = self.recv(nbytes or len(view), flags)
        view[: len(data)] = data
        return len(data)

    def read(self, len: int = 1024, buffer: Any = None) -> bytes | int:  # noqa: A002
        """Receive like `recv`, or like `recv_into` if there is a buffer."""
        return self.recv(len) if buffer is None else self.recv_into(buffer, len)

    def send(self, data: Any, flags: int = 0) -> int:
        """Encrypt and send all of `data`."""
        if flags:
            raise ValueError("non-zero flags not allowed in calls to send() on a TLS socket")
        if self._socket.fileno() == -1:
            raise OSError(errno.EBADF, "Bad file descriptor")
        return int(self._run(self._tls.write, data))

    write = send

    def sendall(self, data: Any, flags: int = 0) -> None:
        """Send all of `data`."""
        view = memoryview(data).cast("B")
        while view:
            view = view[self.send(view, flags) :]

    def unwrap(self) -> HostSocket:
        """End the TLS session, and return the plain socket."""
        self._run(self._tls.unwrap)
        return self._socket

    def close(self) -> None:
        """Close the socket once its files are closed too."""
        self._closed = True
        if not self._io_refs:
            self._socket.close()

    def dup(self) -> NoReturn:
        """Raise NotImplementedError, as `ssl.SSLSocket` does."""
        raise NotImplementedError("Can't dup() SSLSocket instances")

    makefile, sendfile = make_file, HostSocket.sendfile
    _decref_socketios = REAL_SOCKET._decref_socketios  # type: ignore[attr-defined]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
