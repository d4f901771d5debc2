"""Runs a server on loopback, by default on one core."""

import http.client
import json
import socket
import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"


def request(port: int, path: str, body: bytes | None = None, content_type: str = "application/json") -> bytes:
    with closing(http.client.HTTPConnection(HOST, port, timeout=300)) as connection:
        headers = {"memory-graph-timeout": "5m", "Content-Type": content_type}
        connection.request("GET" if body is None else "POST", path, body, headers)
        reply = connection.getresponse()
        data = reply.read()
    if reply.status != 200:
        raise RuntimeError(f"{path}: HTTP {reply.status}: {data[:500]!r}")
    return data


class Server:
    def __init__(self, binary: str, port: int, directory: str) -> None:
        for needed in port, port + 1:
            socket.create_server((HOST, needed)).close()  # fails if another program listens there
        self.port = port
        self.store = Path(directory, "data", "store")
        command = [
            binary, "server", "--data-dir", f"{directory}/data", "--grpc-host", HOST, "--grpc-port", str(port),
            "--metrics-host", HOST, "--metrics-port", str(port + 1),
            "--disk-reserve", "1MiB",  # by default the first calls would pay for the ballast file
        ]  # fmt: skip
        log = Path(directory, "server.log")
        with log.open("w") as out:
            self.process = subprocess.Popen(command, env={}, stdout=out, stderr=out)
        deadline = time.monotonic() + 120
        while self.process.poll() is None and time.monotonic() < deadline:
            with suppress(OSError, RuntimeError):
                request(port + 1, "/ready")
                return
            time.sleep(0.05)
        self.stop()
        sys.exit("the server did not start:\n" + log.read_text()[-2000:])

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def cpu(self) -> float:
        """Return the user and system time of the server in ms, from the clock that clock_getcpuclockid names."""
        return time.clock_gettime(~self.process.pid << 3 | 2) * 1000

    def peak_memory(self) -> int:
        """Return the largest resident size so far, in MiB."""
        status = dict(line.split(":", 1) for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines())
        return int(status["VmHWM"].split()[0]) // 1024

    def open_files(self) -> int:
        return len(list(Path(f"/proc/{self.process.pid}/fd").iterdir()))

    def tables(self) -> int:
        return len(list(self.store.rglob("*.sst")))

    def metric(self, name: str) -> str:
        """Return the value of a metric without labels, or "?" if the server does not export it."""
        lines = request(self.port + 1, "/metrics").decode().splitlines()
        return next((line.split()[1] for line in lines if line.startswith(name + " ")), "?")

    def send(self, path: str, body: bytes | None = None, content_type: str = "application/json") -> bytes:
        return request(self.port, path, body, content_type)

    def json(self, path: str, body: object = None) -> Any:
        return json.loads(self.send(path, None if body is None else json.dumps(body).encode()))

    def recorded_calls(self) -> int:
        """Wait for the indexes, and return the number of calls."""
        if self.json("/v1/search/status").get("state") not in ("off", "disabled"):
            self.json("/v1/search", {"q": "zzzz"})
        return int(self.json("/v1/usage")["total"].get("calls", 0))
