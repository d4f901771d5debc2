"""Checks the HTTP API of a real server with outside tools; `make test-openapi` runs it.

schemathesis must find no 5xx reply and no reply outside the OpenAPI document. Swagger UI and ReDoc must work in
headless Chromium. All traffic stays on loopback.
"""

import argparse
import contextlib
import functools
import http.server
import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from playwright.sync_api import Browser, Page, expect, sync_playwright

CHECKS = [
    "not_a_server_error",
    "status_code_conformance",
    "content_type_conformance",
    "response_schema_conformance",
    "response_headers_conformance",
]
ENDLESS_STREAMS = "(/events|/backups/log)$"
WAIT_MS = 120_000


@contextlib.contextmanager
def server(binary: Path, scheme: str, settings: dict[str, str]) -> Iterator[str]:
    """Runs a server with the sample and only the given environment, and yields its URL."""
    with tempfile.TemporaryDirectory() as directory:
        command = [
            str(binary),
            "dev",
            "--sample",
            "--in-memory",
            "--grpc-port=0",
            "--metrics-port=0",
            "--log-level=error",
        ]
        with subprocess.Popen(command, cwd=directory, env=settings, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout is not None
                ready = next((line for line in process.stdout if line.startswith("ready ")), "")
                address = re.search(r"grpc=(\S+)", ready)
                if address is None:
                    sys.exit("the server did not start")
                yield f"{scheme}://{address[1]}"
            finally:
                process.terminate()


@contextlib.contextmanager
def static_site(directory: Path) -> Iterator[str]:
    """Serves files from another origin, as a CDN does, and yields its URL."""

    class Handler(http.server.SimpleHTTPRequestHandler):
        def end_headers(self) -> None:
            self.send_header("Access-Control-Allow-Origin", "*")
            super().end_headers()

    with http.server.ThreadingHTTPServer(
        ("127.0.0.1", 0), functools.partial(Handler, directory=str(directory))
    ) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{site.server_port}"
        finally:
            site.shutdown()


def fuzz(binary: Path, examples: int, phases: str) -> None:
    """Runs schemathesis on every operation. A deadline ends the streams that never end by themselves."""
    settings = {
        "SCHEMATHESIS_TELEMETRY": "false",
        "SCHEMATHESIS_HOOKS": str(Path(__file__).resolve().with_name("hooks.py")),
    }
    environment = {**os.environ, **settings, "PYTHONDONTWRITEBYTECODE": "1"}
    for selection in (
        ["--exclude-path-regex", ENDLESS_STREAMS],
        ["--include-path-regex", ENDLESS_STREAMS, "--header", "memory-graph-timeout: 2s"],
    ):
        with server(binary, "http", {}) as url, tempfile.TemporaryDirectory() as directory:
            command = [sys.executable, "-m", "schemathesis.cli", "run", f"{url}/openapi.json", *selection]
            command += [f"--checks={','.join(CHECKS)}", f"--max-examples={examples}", f"--phases={phases}"]
            command += ["--workers=1", "--seed=1", "--request-timeout=60", "--suppress-health-check=all"]
            subprocess.run(command, cwd=directory, env=environment, check=True)


def open_page(browser: Browser, url: str) -> Page:
    page = browser.new_context(ignore_https_errors=True).new_page()
    page.set_default_timeout(WAIT_MS)
    page.goto(url)
    return page


def try_it_out(page: Page, operation: str, body: str | None, status: str, text: str) -> None:
    """Executes an operation in Swagger UI, and checks the reply that the page shows."""
    block = page.locator(f".opblock[id$='-{operation}']")
    block.locator(".opblock-summary-control").click()
    block.get_by_role("button", name="Try it out").click()
    if body is not None:
        block.locator("textarea.body-param__text").fill(body)
    block.get_by_role("button", name="Execute").click()
    reply = block.locator(".live-responses-table .response")
    expect(reply.locator(".response-col_status")).to_contain_text(status)
    expect(reply).to_contain_text(text)


def check_open_server(browser: Browser, binary: Path, redoc: Path) -> None:
    with static_site(redoc.parent) as site, server(binary, "http", {"REDOC_URL": f"{site}/{redoc.name}"}) as url:
        page = open_page(browser, f"{url}/swagger")
        try_it_out(page, "MemoryGraphService_CreateSession", '{"metadata": {"from": "swagger"}}', "200", '"swagger"')
        try_it_out(page, "MemoryGraphService_Query", None, "200", '"swagger"')
        expect(open_page(browser, f"{url}/redoc").get_by_role("heading", name="CreateSession")).to_be_visible()

        # A page of another origin can send this request without a preflight. It must create no session.
        sessions = page.request.get(f"{url}/v1/sessions").json()["total_count"]
        open_page(browser, site).evaluate(
            "url => fetch(url, {method: 'POST', mode: 'no-cors'}).then(() => {})", f"{url}/v1/sessions"
        )
        try_it_out(page, "MemoryGraphService_ListSessions", None, "200", f'"total_count": "{sessions}"')
        try_it_out(page, "CallService_RecordCall", None, "200", '"response_id"')  # with the document's example


def check_secured_server(browser: Browser, binary: Path) -> None:
    key = secrets.token_hex(32)
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([str(binary), "tls"], cwd=directory, check=True, stdout=subprocess.DEVNULL)
        settings = {
            "API_KEYS": key,
            "TLS_CERT_PATH": f"{directory}/tls/server.pem",
            "TLS_KEY_PATH": f"{directory}/tls/server.key",
        }
        with server(binary, "https", settings) as url:
            page = open_page(browser, f"{url}/swagger")
            protocol = page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol")
            if protocol != "h2":
                sys.exit(f"the browser used {protocol} under TLS, want h2")
            try_it_out(page, "MemoryGraphService_ListSessions", None, "401", "MISSING_CREDENTIAL")
            page.locator(".auth-wrapper button.authorize").click()
            page.locator(".modal-ux input").fill(key)
            page.locator(".modal-ux button.authorize").click()
            page.locator(".modal-ux button.btn-done").click()
            try_it_out(page, "KeyService_WhoAmI", None, "200", '"operator"')


def browse(binary: Path, redoc: Path) -> None:
    chromium = os.environ.get("CHROMIUM") or shutil.which("chromium") or shutil.which("chromium-browser")
    if chromium is None:
        sys.exit("chromium is not on PATH: install it, or set CHROMIUM to its path")
    expect.set_options(timeout=WAIT_MS)
    # No name resolves, which shows that Swagger UI works offline.
    flags = [
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        "--no-proxy-server",
        "--disable-gpu",
        "--disable-quic",
    ]
    flags += ["--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=chromium, args=flags) as browser:
        check_open_server(browser, binary, redoc)
        check_secured_server(browser, binary)
    print("Swagger UI and ReDoc work in Chromium")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the memory-graph program")
    parser.add_argument("--redoc", type=Path, required=True, help="redoc.standalone.js of the pinned npm package")
    parser.add_argument("--examples", type=int, default=5, help="examples for each operation")
    parser.add_argument(
        "--phases", default="examples,fuzzing", help="phases of schemathesis, such as coverage,fuzzing,stateful"
    )
    parser.add_argument("--only", choices=["browser", "schemathesis"])
    args = parser.parse_args()
    if args.only != "schemathesis":
        browse(args.binary.resolve(), args.redoc.resolve())
    if args.only != "browser":
        fuzz(args.binary.resolve(), args.examples, args.phases)


if __name__ == "__main__":
    main()
