"""Read a conversation as JSON, and print the ids of the ten turns that SQLite FTS5 ranks best for each question."""

import json
import re
import sqlite3
import sys


def main() -> None:
    conversation = json.load(sys.stdin)
    db = sqlite3.connect(":memory:")
    db.execute("CREATE VIRTUAL TABLE turns USING fts5(id UNINDEXED, content, tokenize='porter unicode61')")
    db.executemany("INSERT INTO turns VALUES (:ID, :Text)", conversation["Turns"])
    rankings: list[list[str]] = []
    for question in conversation["Questions"]:
        any_word = " OR ".join(f'"{word}"' for word in re.findall(r"\w+", question["Text"]))
        rows = db.execute("SELECT id FROM turns WHERE turns MATCH ? ORDER BY rank LIMIT 10", (any_word,))
        rankings.append([row[0] for row in rows])
    json.dump(rankings, sys.stdout)


if __name__ == "__main__":
    main()
