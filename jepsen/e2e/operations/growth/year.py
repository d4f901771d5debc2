#!/usr/bin/env python3
"""Fill a server with a year of the traces of traffic.py, and print what a call, a page and a read cost at its end.

    year.py --binary bin/memory-graph --port 26000 --data DIR --dir bin/bench/year [--calls N]

The first 95 % of the calls only fill the store, so other work may share the machine: --fill-only stops after them.
The last 5 % and the reads are measured, and need an idle machine. The store stays in --dir. A later run continues an
interrupted fill, or repeats the reads. The year ends when the fill begins, so read the store on the same day.

After each hundredth of the calls it prints the number of the store's tables, of those in L0, and of open files.
One user has only five sessions, spread over the year, and five facts. That user's reads repeat an earlier question.

The server uses all cores, and listens on 127.0.0.1, on PORT and PORT + 1. Linux only.
"""

import argparse
import json
import random
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

from reads import print_reads
from server import Server
from traffic import (
    CALLS_PER_SESSION,
    SECOND,
    SESSIONS_PER_BATCH,
    TURNS,
    Batch,
    Corpus,
    Session,
    send_batch,
    wait_until_idle,
    written_bytes,
)

YEAR = 365 * 86400 * SECOND
EXPORTERS = 3
PARTS = 100
UNMEASURED_PARTS = 95
RARE_USER = "rare-user"
RARE_SESSIONS = 5
RARE_FACTS = 5
L0_METRIC = "memory_graph_store_l0_tables"


@dataclass
class Year:
    """The plan and the progress of a fill, in sessions. It is saved beside the store."""

    sessions: int
    end: int
    recorded: int = 0

    def rare_sessions(self) -> list[int]:
        return [self.sessions * (2 * i + 1) // (2 * RARE_SESSIONS) for i in range(RARE_SESSIONS)]


def chunks(numbers: range, size: int) -> Iterator[range]:
    return (numbers[i : i + size] for i in range(0, len(numbers), size))


def export(server: Server, corpus: Corpus, year: Year, numbers: range) -> None:
    batch = Batch()
    for n in numbers:
        start = year.end - YEAR * (year.sessions - n) // year.sessions
        session = Session(corpus, n, RARE_USER if n in year.rare_sessions() else None, start)
        for turn in range(TURNS):
            session.add_turn(batch, turn)
    send_batch(server, batch)


def resources(server: Server) -> str:
    tables = f"{server.tables():,} tables, {server.metric(L0_METRIC)} in L0"
    return f"{tables}, {server.open_files():,} open files, {server.peak_memory()} MiB at the peak"


def prepare_rare_user(server: Server, corpus: Corpus, year: Year) -> str:
    """Store the user's facts, and return the user and the first question of their first session as a URL's query."""
    facts = random.Random(RARE_USER).sample(corpus.lines, RARE_FACTS)
    for i, fact in enumerate(facts):
        server.json("/v1/memories", {"user": RARE_USER, "key": f"fact-{i}", "text": fact})
    question = Session(corpus, year.rare_sessions()[0], RARE_USER, 0).random.choice(corpus.questions)
    without_operators = question.translate(str.maketrans('"-*', "   "))
    return urlencode({"user": RARE_USER, "q": without_operators})


def fill(server: Server, corpus: Corpus, year: Year, sessions: int, progress: Path) -> None:
    """Record the year up to a number of sessions, and wait for the indexes and compactions."""
    for part in chunks(range(year.recorded, sessions), year.sessions // PARTS):
        with ThreadPoolExecutor(EXPORTERS) as exporters:
            list(exporters.map(partial(export, server, corpus, year), chunks(part, SESSIONS_PER_BATCH)))
        year.recorded = part.stop
        progress.write_text(json.dumps(asdict(year)))
        print(f"{year.recorded * CALLS_PER_SESSION:,} calls, {resources(server)}", flush=True)
    wait_until_idle(server)


def wait_for_background_work(server: Server) -> None:
    """Return after a second in which the server took next to no CPU. After a start, it fills its filter of lookups."""
    for _ in range(600):
        before = server.cpu()
        time.sleep(1)
        if server.cpu() - before < 100:
            return
    sys.exit("the server is still busy after ten minutes")


def print_recording(server: Server, corpus: Corpus, year: Year, progress: Path) -> None:
    """Record the rest of the year, and print what a call costs."""
    calls = (year.sessions - year.recorded) * CALLS_PER_SESSION
    began = time.monotonic()
    cpu = server.cpu()
    written = written_bytes(server)
    fill(server, corpus, year, year.sessions, progress)
    total = server.recorded_calls()
    if total != year.sessions * CALLS_PER_SESSION:
        sys.exit(f"{year.sessions * CALLS_PER_SESSION} calls were sent, but usage counts {total}")
    stored = sum(file.stat().st_size for file in server.store.rglob("*.sst"))
    print(f"calls a second     {calls / (time.monotonic() - began):.0f}")
    print(f"CPU per call       {(server.cpu() - cpu) / calls:.2f} ms")
    print(f"written per call   {(written_bytes(server) - written) / calls / 1000:.1f} kB")
    print(f"stored per call    {stored / total / 1000:.2f} kB", flush=True)


def parser() -> argparse.ArgumentParser:
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--binary", required=True)
    p.add_argument("--port", required=True, type=int)
    p.add_argument("--data", type=Path, required=True, metavar="DIR")
    p.add_argument("--dir", type=Path, required=True, help="where the store is kept")
    p.add_argument("--calls", type=int, default=1_000_000, metavar="N", help="default: 1000000; at least 10000")
    p.add_argument("--fill-only", action="store_true")
    p.add_argument("--reads", default="", metavar="REGEXP", help="the names of the reads to measure; default: all")
    return p


def main() -> None:
    a = parser().parse_args()
    if a.calls < 10_000:
        parser().error("--calls must be at least 10000")
    corpus = Corpus(a.data)
    a.dir.mkdir(parents=True, exist_ok=True)
    progress = a.dir / "year.json"
    if not progress.exists():
        plan = Year(a.calls // CALLS_PER_SESSION, (int(time.time()) - 60) * SECOND)
        progress.write_text(json.dumps(asdict(plan)))
    year = Year(**json.loads(progress.read_text()))
    server = Server(a.binary, a.port, str(a.dir))
    try:
        fill(server, corpus, year, year.sessions * UNMEASURED_PARTS // PARTS, progress)
        if a.fill_only:
            return
        if year.recorded < year.sessions:
            print_recording(server, corpus, year, progress)
        wait_for_background_work(server)
        print_reads(server, a.reads, prepare_rare_user(server, corpus, year))
        print(f"at the end: {resources(server)}")
    finally:
        server.stop()


if __name__ == "__main__":
    main()
