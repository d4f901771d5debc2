"""Read a conversation as JSON, and print the ids of the ten turns that SQLite FTS5 ranks best for each question."""

import json
import re
import sqlite3
import sys


def terms_of(question: str, by_trigrams: bool) -> list[str]:
    if not by_trigrams:
        return re.findall(r"\w+", question)
    text = question.replace('"', " ")
    return [text[i : i + 3] for i in range(max(len(text) - 2, 1))]


def main() -> None:
    conversation = json.load(sys.stdin)
    # FTS5 finds no words in a script without spaces, such as Chinese or Thai. It has trigrams for those.
    text = "".join(turn["Text"] for turn in conversation["Turns"])
    by_trigrams = len(re.findall(r"[\u0e00-\u0eff\u3040-\u9fff]", text)) > len(text) / 2
    tokenizer = "trigram" if by_trigrams else "porter unicode61"
    db = sqlite3.connect(":memory:")
    db.execute(f"CREATE VIRTUAL TABLE turns USING fts5(id UNINDEXED, content, tokenize='{tokenizer}')")
    db.executemany("INSERT INTO turns VALUES (:ID, :Text)", conversation["Turns"])
    rankings: list[list[str]] = []
    for question in conversation["Questions"]:
        any_word = " OR ".join(f'"{word}"' for word in terms_of(question["Text"], by_trigrams))
        rows = db.execute("SELECT id FROM turns WHERE turns MATCH ? ORDER BY rank LIMIT 10", (any_word,))
        rankings.append([row[0] for row in rows])
    json.dump(rankings, sys.stdout)


if __name__ == "__main__":
    main()
