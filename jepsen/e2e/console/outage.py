"""Keeps the Cluster page open while the nodes of its cluster hang and die."""

import secrets
import signal
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from playwright.sync_api import Browser, expect
from proxy import LOCAL_FLAGS, printed
from sso import start
from tour import Server, Tour


def start_cluster(stack: ExitStack, binary: Path, work: Path, key: str) -> list[subprocess.Popen[bytes]]:
    env = {"API_KEYS": key, "CLUSTER_SECRET": secrets.token_urlsafe(48)}
    nodes, join = [], "--bootstrap-expect=1"
    for name in ("n1", "n2", "n3"):
        command = [str(binary), "server", join, f"--node-id={name}", f"--data-dir={work / name}", *LOCAL_FLAGS]
        command += ["--peer-addr=127.0.0.1:0", "--gossip-addr=127.0.0.1:0"]
        nodes.append(start(stack, work / f"{name}.log", "\nready", command, env))
        join = "--join=" + printed(work / "n1.log", r"\nready.* gossip=(\S+)")
    return nodes


def watch_an_outage(browser: Browser, binary: Path, axe: Path | None, pictures: Path | None) -> list[str]:
    """Returns the problems of the page. It is never reloaded."""
    with ExitStack() as stack:
        work, key = Path(stack.enter_context(tempfile.TemporaryDirectory())), secrets.token_hex(24)
        first, second, own = start_cluster(stack, binary, work, key)
        tour = Tour(browser, Server("http://" + printed(work / "n3.log", r"\nready.* grpc=(\S+)"), key), axe, pictures)
        page = tour.page
        stack.callback(page.close)
        page.goto("ui/cluster")
        tour.sign_in(key)
        state, outdated = page.locator(".stats"), page.get_by_role("alert")
        expect(state).to_contain_text("3 of 3")
        expect(state.get_by_text("healthy", exact=True)).to_be_visible()
        for job in ("archival", "backups", "embedding", "evaluation", "extraction", "retention"):
            row = page.get_by_role("row").filter(has=page.get_by_text(job, exact=True))
            expect(row.locator(".tag")).to_have_text("enabled" if job in ("evaluation", "retention") else "off")
        expect(page.get_by_text("so only checks run")).to_be_visible()

        own.send_signal(signal.SIGSTOP)
        expect(outdated).to_contain_text("is not answering")
        expect(state).to_be_hidden()
        own.send_signal(signal.SIGCONT)
        expect(outdated).to_be_hidden()

        first.send_signal(signal.SIGSTOP)
        second.kill()
        expect(state).to_contain_text("1 of 3")
        expect(state).to_contain_text("needs attention")
        expect(state).to_contain_text("writes have stopped")
        expect(outdated).to_be_hidden()

        own.kill()
        expect(outdated).to_contain_text("is not answering")
        expect(state).to_be_hidden()
        tour.inspect("cluster-outage", "Not updating")
        return [problem for problem in tour.problems if "net::ERR_" not in problem]  # the requests to the dead node
