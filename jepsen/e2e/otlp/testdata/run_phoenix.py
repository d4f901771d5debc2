"""Runs Arize Phoenix with its OTLP port on loopback, and prints that address.

Phoenix applies PHOENIX_HOST only to HTTP, and would serve gRPC on every interface.
"""

import runpy
from typing import Any

import grpc

new_server = grpc.aio.server


def loopback_server(**options: Any) -> grpc.aio.Server:
    server = new_server(**options)
    bind = server.add_insecure_port

    def bind_loopback(_address: str) -> int:
        port: int = bind("127.0.0.1:0")
        print(f"OTLP running on 127.0.0.1:{port}", flush=True)
        return port

    server.add_insecure_port = bind_loopback
    return server


grpc.aio.server = loopback_server
runpy.run_module("phoenix.server.main", run_name="__main__")
