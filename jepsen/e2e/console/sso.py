"""Signs in to the console of a two-node cluster through Glewlwyd, a real OpenID provider.

Usage: sso.py BINARY DIRECTORY, where DIRECTORY has Debian's Glewlwyd packages unpacked.
"""

import html
import json
import secrets
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path


class Browser:
    """Keeps cookies and follows redirects."""

    def __init__(self) -> None:
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
        self.url = ""

    def call(self, url: str, body: object = None, method: str | None = None, status: int = 200) -> str:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
        try:
            reply = self.opener.open(request, timeout=60)
        except urllib.error.HTTPError as error:
            reply = error
        with reply:
            text: str = reply.read().decode()
        self.url = reply.url
        assert reply.status == status, (self.url, reply.status, text)
        return html.unescape(text)


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])


def start(stack: ExitStack, log: Path, ready: str, command: list[str], env: dict[str, str]) -> subprocess.Popen[bytes]:
    """Runs a server until the stack closes, and waits for a text in its log."""
    with log.open("w") as output:
        process = stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output, env=env))
    stack.callback(process.kill)
    deadline = time.monotonic() + 120
    while ready not in log.read_text():
        assert process.poll() is None and time.monotonic() < deadline, log.read_text()
        time.sleep(0.1)
    return process


def start_provider(stack: ExitStack, root: Path, work: Path) -> str:
    """Starts Glewlwyd with a new database, and returns the URL of its API."""
    port, modules = free_port(), root / "usr/lib/glewlwyd"
    with closing(sqlite3.connect(work / "db")) as db:
        db.executescript((root / "usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text())
        db.executescript("""UPDATE g_user_module_instance SET gumi_parameters = json_set(gumi_parameters,
            '$."data-format".groups', json('{"multiple": true, "read": true, "write": true}'))""")
    (work / "conf").write_text(f"""
        port={port} bind_address="127.0.0.1" external_url="http://127.0.0.1:{port}" api_prefix="api"
        login_url="login.html" log_mode="console" log_level="INFO" cookie_secure=0 hash_algorithm="SHA512"
        user_module_path="{modules}/user" client_module_path="{modules}/client"
        user_auth_scheme_module_path="{modules}/scheme" plugin_module_path="{modules}/plugin"
        database={{type="sqlite3" path="{work}/db"}}
    """)
    env = {"LD_LIBRARY_PATH": ":".join(map(str, root.glob("usr/lib/*-linux-*")))}
    start(stack, work / "provider.log", "Glewlwyd started", [f"{root}/usr/bin/glewlwyd", "-c", f"{work}/conf"], env)
    return f"http://127.0.0.1:{port}/api"


def register_console(admin: Browser, api: str, console: str, secret: str) -> None:
    key = subprocess.check_output(["openssl", "genrsa", "2048"], text=True)
    parameters = {
        "iss": f"{api}/oidc",
        "jwt-type": "rsa",
        "jwt-key-size": "256",
        "key": key,
        "cert": subprocess.check_output(["openssl", "pkey", "-pubout"], input=key, text=True),
        "auth-type-code-enabled": True,
        "pkce-allowed": True,
        "pkce-required": True,
        "claims": [{"name": "groups", "user-property": "groups", "type": "string", "mandatory": True}],
    }
    admin.call(f"{api}/mod/plugin/", {"module": "oidc", "name": "oidc", "parameters": parameters})
    client = {
        "client_id": "console",
        "confidential": True,
        "password": secret,
        "redirect_uri": [f"{console}/oidc/callback"],
        "authorization_type": ["code"],
        "token_endpoint_auth_method": ["client_secret_basic"],
    }
    admin.call(f"{api}/client/", client)


def start_cluster(stack: ExitStack, binary: str, work: Path, settings: dict[str, str]) -> list[str]:
    """Starts two nodes, and returns the URLs of their consoles."""
    consoles, join = [], "--bootstrap-expect=1"
    for name in ("n1", "n2"):
        port, gossip = free_port(), f"127.0.0.1:{free_port()}"
        command = [binary, "server", join, f"--node-id={name}", f"--data-dir={work / name}", "--disk-reserve=0"]
        command += ["--grpc-host=127.0.0.1", f"--grpc-port={port}", f"--metrics-port={free_port()}"]
        command += [f"--peer-addr=127.0.0.1:{free_port()}", f"--gossip-addr={gossip}", "--base-path=/graph"]
        start(stack, work / f"{name}.log", "\nready", command, settings)
        consoles.append(f"http://127.0.0.1:{port}/graph/ui")
        join = f"--join={gossip}"
    return consoles


def check(stack: ExitStack, binary: str, root: Path, work: Path) -> None:
    api, admin, secret = start_provider(stack, root, work), Browser(), secrets.token_hex(16)
    (work / "secret").write_text(secret)
    settings = {
        "CLUSTER_SECRET": secrets.token_urlsafe(48),
        "OIDC_ISSUER": f"{api}/oidc",
        "OIDC_AUDIENCE": "console",
        "OIDC_CLIENT_ID": "console",
        "OIDC_CLIENT_SECRET_FILE": f"{work}/secret",
        "OIDC_ROLE_MAP": "platform=operator,support=reader",
    }
    first, second = start_cluster(stack, binary, work, settings)
    admin.call(f"{api}/auth/", {"username": "admin", "password": "password"})  # the account of a new database
    register_console(admin, api, first, secret)
    for name, groups, status, want in [
        ("ada", ["support"], 200, "Signed in as reader"),
        ("bob", ["platform", *(secrets.token_hex(18) for _ in range(400))], 200, "Signed in as operator"),
        ("eve", ["operator"], 403, 'no role is mapped to ["operator"]'),
    ]:
        account, user = {"username": name, "password": secrets.token_hex(8)}, Browser()
        admin.call(f"{api}/user/", {**account, "scope": ["openid", "g_profile"], "groups": groups})
        user.call(f"{first}/oidc/start", status=404)  # the login page is not served; these are the calls that it makes
        resume = urllib.parse.parse_qs(urllib.parse.urlsplit(user.url).query)["callback_url"][0]
        user.call(f"{api}/auth/", account)
        user.call(f"{api}/auth/grant/console", {"scope": "openid"}, "PUT")
        assert want in user.call(f"{resume}&g_continue", status=status), name
        if status == 200:
            assert want in user.call(f"{second}/"), name
        if "platform" in groups:
            assert "n1" in user.call(f"{second}/cluster")
        print(f"ok: {name}, in {len(groups)} groups: {want}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, ExitStack() as servers:
        check(servers, sys.argv[1], Path(sys.argv[2]).resolve(), Path(directory))
