"""Loopback servers for the drivers of real senders. It needs only the standard library."""

import gzip
import itertools
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    """A request handler that logs nothing."""

    def log_message(self, format: str, *args: object) -> None:
        pass

    def body(self) -> bytes:
        if self.headers.get("Transfer-Encoding") == "chunked":
            data = b""
            while size := int(self.rfile.readline(), 16):
                data += self.rfile.read(size)
                self.rfile.readline()
            self.rfile.readline()
        else:
            data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        return gzip.decompress(data) if self.headers.get("Content-Encoding") == "gzip" else data

    def reply(self, content_type: str, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextmanager
def serve(handler: type[BaseHTTPRequestHandler]) -> Iterator[str]:
    """Serve on a free loopback port, and yield the URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def record(directory: Path) -> Iterator[str]:
    """Yield an OTLP/HTTP endpoint that writes each export of traces or logs to a numbered file in a new directory."""
    directory.mkdir(parents=True)
    numbers = itertools.count(1)

    class Receiver(Handler):
        def do_POST(self) -> None:
            body = self.body()
            signal = self.path.rpartition("/")[2]
            content_type = self.headers.get_content_type()
            is_json = content_type == "application/json"
            if signal in ("traces", "logs"):
                (directory / f"{next(numbers):03}.{signal}.{'json' if is_json else 'pb'}").write_bytes(body)
            self.reply(content_type, b"{}" if is_json else b"")

    with serve(Receiver) as endpoint:
        yield endpoint
    if not any(directory.iterdir()):
        raise SystemExit(f"{directory.name}: the sender exported nothing")
