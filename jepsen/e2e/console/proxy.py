"""Three nodes with the sample and the stand-in model, behind the shipped configuration of nginx."""

import re
import secrets
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from sso import free_port, start
from tour import ROOT, STAND_IN, Server

LOCAL_FLAGS = ["--grpc-host=127.0.0.1", "--grpc-port=0", "--metrics-port=0", "--disk-reserve=0"]
# One process in the foreground, with all its files in its prefix directory.
NGINX_MAIN = """daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {}
http {
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    include site.conf;
}
"""


def printed(log: Path, pattern: str) -> str:
    found = re.search(pattern, log.read_text())
    assert found, log.read_text()
    return found[1]


def start_nodes(stack: ExitStack, binary: str, work: Path, key: str) -> list[str]:
    """Starts the stand-in and the nodes, and returns the addresses of the nodes."""
    start(stack, work / "model.log", "/v1", [sys.executable, str(STAND_IN), "0"], {})
    with ExitStack() as loading:
        command = [binary, "dev", "--sample", f"--data-dir={work / 'n1'}", *LOCAL_FLAGS]
        start(loading, work / "dev.log", "open the console", command, {})
    env = {
        "API_KEYS": key,
        "CLUSTER_SECRET": secrets.token_urlsafe(48),
        "EVALUATION_URL": printed(work / "model.log", r"(http\S+)"),
        "EVALUATION_MODELS": "stand-in,stand-in-mini",
    }
    flags = [*LOCAL_FLAGS, "--peer-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0", "--raft-timing=wan"]
    flags += ["--base-path=/graph", f"--tls-cert={work / 'server.pem'}", f"--tls-key={work / 'server.key'}"]
    addresses = []
    for name in ("n1", "n2", "n3"):
        command = [binary, "server", f"--data-dir={work / name}", *flags]
        if name != "n1":
            command += [f"--node-id={name}", "--join", printed(work / "n1.log", r"\nready.* gossip=(\S+)")]
        log = work / f"{name}.log"
        start(stack, log, "\nready", command, env)
        addresses.append(printed(log, r"\nready.* grpc=(\S+)"))
    return addresses


def start_nginx(stack: ExitStack, work: Path, nodes: list[str]) -> str:
    """Changes only the addresses and the directories of the shipped file, and returns the URL of the proxy."""
    nginx = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")
    if nginx is None:
        sys.exit("nginx is not on PATH")
    front = f"127.0.0.1:{free_port()}"
    site = (ROOT / "deploy/nginx/memory-graph.conf").read_text()
    edits = {
        "server 127.0.0.1:50051 max_fails=0;": " ".join(f"server {node} max_fails=0;" for node in nodes),
        "listen 443": f"listen {front}",
        "/etc/nginx/tls": str(work),
        "/var/log/nginx": str(work),
    }
    for shipped, local in edits.items():
        assert shipped in site, f"the configuration of nginx lacks {shipped}"
        site = site.replace(shipped, local)
    (work / "site.conf").write_text(site)
    (work / "nginx.conf").write_text(NGINX_MAIN)
    start(stack, work / "nginx.log", "nginx/1", [nginx, "-p", str(work), "-c", "nginx.conf", "-e", "stderr"], {})
    return f"https://{front}/graph"


@contextmanager
def proxied_cluster(binary: Path) -> Iterator[Server]:
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        for arguments in ([], ["server", "127.0.0.1", "--name=proxy"]):
            subprocess.run([str(binary), "tls", *arguments, f"--dir={work}"], check=True, capture_output=True)
        key = secrets.token_hex(24)
        nodes = start_nodes(stack, str(binary), work, key)
        nodes.reverse()  # nginx maps the address 127.0.0.1 to the first node, which should be a follower
        yield Server(start_nginx(stack, work, nodes), key, work / "ca.pem")
        assert "entering leader state" in (work / "n1.log").read_text()
        assert "entering leader state" not in (work / "n3.log").read_text()
