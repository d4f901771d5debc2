"""Prints the tokens and vectors that tokenizers and onnxruntime compute for some texts, or onnxruntime's CPU time.

Usage: python reference.py english|multilingual tokenizer.json model.onnx > english.jsonl
       python reference.py time model.onnx

The files are those of the model's repository, except the English model.onnx, which is that of Xenova/all-MiniLM-L6-v2.
"""

import base64
import json
import sys
import time

import numpy
import onnxruntime
import tokenizers

ENGLISH = [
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

MULTILINGUAL = [
    "Which houseplants should I buy? I've 1,000,000 of them!!!",
    "Größere Äpfel, İstanbul'da yaşıyorum, Tôi sống ở Hà Nội, cafe\u0301",
    "Живу в Киеве и не ем мясо.",
    "Μένω στην Αθήνα, ΟΔΟΣ",
    "أنا نباتي وأعيش في القاهرة ٢٠٢٥ مر\u0651\u064eة می\u200cخواهم",
    "אני גר בחיפה",
    "मुझे मूंगफली से एलर्जी है",
    "ฉันชอบดื่มน้ำชาทุกเช้า",
    "我住在北京，养了一只猫～",
    "私は猫を飼っています。ｶﾒﾗ ＡＢＣ１２３\u3000㈱",
    "저는 서울에 살아요 ㅋㅋ",
    "I love 🐈 and 👩\u200d👩\u200d👧 ❤️ 𓀀𓀁 ▁a▁b",
    "a\x01b\x0bc\x85d\u00a0e\u200bf\u2028g\ufffdh\u00adi\ue000j\r\n\tk",
    "",
    "The quick brown fox jumps over the unhappiest dog. " * 12,
]


def run(session: onnxruntime.InferenceSession, tokens: list[int]) -> bytes:
    ids = numpy.array([tokens], dtype=numpy.int64)
    inputs = {"input_ids": ids, "attention_mask": numpy.ones_like(ids), "token_type_ids": numpy.zeros_like(ids)}
    return bytes(session.run(None, inputs)[0][0].mean(axis=0).astype("<f4").tobytes())


def print_times(session: onnxruntime.InferenceSession) -> None:
    for count in (10, 50, 250):
        tokens = list(range(1000, 1000 + count))
        run(session, tokens)
        rounds = 2500 // count
        start = time.process_time()
        for _ in range(rounds):
            run(session, tokens)
        print(f"{count} tokens: {(time.process_time() - start) / rounds * 1000:.2f} ms of CPU")


def main() -> None:
    onnxruntime.disable_telemetry_events()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(sys.argv[-1], options, providers=["CPUExecutionProvider"])
    if sys.argv[1] == "time":
        print_times(session)
        return
    texts, limit = {"english": (ENGLISH, 256), "multilingual": (MULTILINGUAL, 128)}[sys.argv[1]]
    settings = tokenizers.Tokenizer.from_file(sys.argv[2])
    settings.padding = settings.truncation = None
    tokenizer = settings.compile()
    for text in texts:
        *head, end = tokenizer.encode(text).ids
        tokens = [*head[: limit - 1], end]
        vector = base64.b64encode(run(session, tokens)).decode()
        print(json.dumps({"text": text, "tokens": tokens, "vector": vector}, separators=(",", ":")))


if __name__ == "__main__":
    main()
