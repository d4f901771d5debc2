"""Writes reference.jsonl: the tokens and vectors that tokenizers and onnxruntime compute for some texts.

Usage: python reference.py tokenizer.json model.onnx > reference.jsonl

tokenizer.json is that of sentence-transformers/all-MiniLM-L6-v2, and model.onnx that of Xenova/all-MiniLM-L6-v2.
"""

import base64
import json
import sys

import numpy
import onnxruntime
import tokenizers

TEXTS = [
    "Which houseplants should I buy?",
    "Has a cat",
    "Café crème à São Paulo, İstanbul, Straße, Ångström, cafe\u0301, ΟΔΟΣ",
    "I love 🐈 and 👩‍👩‍👧 pizza🍕! ❤️",
    "我住在東京。ラーメンが好きです、한국어 々 〇 ⼀ 𠀀",
    "Привет, мир! مرحبا שלום नमस्ते ไทย",
    "",
    " \t\n ",
    "?!… — $5 + 3^2 = <x> | `y` ~ €7 ©",
    "a\x00b\x0bc\x85d\u00a0e\u200bf\u2028g\ufffdh\u00adi\ue000j",
    '{"diet": "vegan", "allergies": ["peanuts"]} https://example.org/a_b?c=1',
    "x" * 100 + " " + "y" * 101 + " pneumonoultramicroscopicsilicovolcanoconiosis",
    "The quick brown fox jumps over the unhappiest dog. " * 39,
    "." * 2000,
]


def main() -> None:
    onnxruntime.disable_telemetry_events()
    tokenizer = tokenizers.Tokenizer.from_file(sys.argv[1])
    tokenizer.no_padding()
    tokenizer.enable_truncation(256)
    session = onnxruntime.InferenceSession(sys.argv[2], providers=["CPUExecutionProvider"])
    for text in TEXTS:
        tokens = tokenizer.encode(text).ids
        ids = numpy.array([tokens], dtype=numpy.int64)
        inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
        mean = session.run(None, inputs)[0][0].mean(axis=0)
        vector = base64.b64encode(mean.astype("<f4").tobytes()).decode()
        print(json.dumps({"text": text, "tokens": tokens, "vector": vector}, separators=(",", ":")))


if __name__ == "__main__":
    main()
