"""Load one document per line into SQLite FTS5, and print as JSON the seconds that each query's best ten hits take."""

import json
import sqlite3
import sys
import time
from pathlib import Path


def main(directory: Path) -> None:
    db = sqlite3.connect(directory / "fts5.db")
    db.executescript(
        "PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA cache_size=-262144;"
        "CREATE VIRTUAL TABLE docs USING fts5(content, tokenize='porter unicode61');"
    )
    with db, (directory / "corpus.txt").open(encoding="utf-8") as corpus:
        db.executemany("INSERT INTO docs VALUES (?)", ((line,) for line in corpus))
    seconds: list[float] = []
    for query in (directory / "queries.txt").read_text(encoding="utf-8").splitlines():
        start = time.perf_counter()
        db.execute(
            "SELECT content, snippet(docs, 0, '[', ']', '…', 30) FROM docs WHERE docs MATCH ? ORDER BY rank LIMIT 10",
            (" OR ".join(query.split()),),
        ).fetchall()
        seconds.append(time.perf_counter() - start)
    json.dump(seconds, sys.stdout)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
