"""Prints what each similarity floor admits of paraphrases.tsv with all-MiniLM-L6-v2."""

import math
from pathlib import Path

from embedding_server import Model


def cosine(a: list[float], b: list[float]) -> float:
    return sum(x * y for x, y in zip(a, b, strict=True)) / math.hypot(*a) / math.hypot(*b)


def main() -> None:
    model = Model()
    rows = [line.split("\t") for line in Path(__file__).with_name("paraphrases.tsv").read_text().splitlines()[1:]]
    vectors = {text: model.embed(text) for row in rows for text in row if text}
    related = [cosine(vectors[memory], vectors[question]) for memory, question in rows if memory]
    unrelated = [[cosine(vectors[m], vectors[q]) for m, _ in rows if m] for memory, q in rows if not memory]
    for floor in (0.2, 0.25, 0.3, 0.35, 0.4):
        found = sum(similarity >= floor for similarity in related)
        wrong = [sum(similarity >= floor for similarity in question) for question in unrelated]
        print(
            f"{floor:.2f}: {found} of {len(related)} paraphrases; {sum(wrong)} of {len(wrong) * len(related)} "
            f"unrelated pairs, in {sum(map(bool, wrong))} of {len(wrong)} questions"
        )


if __name__ == "__main__":
    main()
