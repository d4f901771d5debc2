"""A scripted chat endpoint for tutorial.md. It is not a model: a few rules compute each reply from the request.

Usage: python3 stand_in.py PORT [COMMAND...]

COMMAND starts a server, which gets the stand-in as its evaluation endpoint. The stand-in ends with that server.
"""

import json
import os
import re
import signal
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

MODEL = "stand-in"
SMALL_MODEL = "stand-in-mini"


def answer(model: str, system: str) -> str:
    """Repeat the policy in the system message: only its first sentence on request, or as the small model."""
    instructions, _, policy = system.partition("Policy:")
    if "one sentence" in instructions or model == SMALL_MODEL:
        policy = policy.replace(". ", ".\n").split("\n")[0]
    return policy.strip() or "I do not know."


def judge(instructions: str, case: dict[str, Any]) -> str:
    """Compare texts. The only instruction that has an effect is: Score 0 if it says "TEXT"."""
    if "conversation" in case:
        case = {"answer": case["conversation"][-1].get("assistant", "")}
    forbidden = [text for text in re.findall(r'Score 0 if it says "(.+?)"', instructions) if text in case["answer"]]
    if forbidden:
        passed = False
        reason = f"It says: {forbidden[0]}"
    elif "expected" in case:
        passed = case["expected"] in case["answer"]
        reason = "It has the expected text." if passed else f"Expected: {case['expected']}"
    elif "context" in case:
        passed = case["answer"] in case["context"]
        reason = "It quotes the context." if passed else "It is no quotation from the context."
    else:
        passed = case["answer"] not in ("", "I do not know.")
        reason = "It gives an answer." if passed else "It gives no answer."
    return json.dumps({"reason": reason, "score": int(passed)})


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        messages = request["messages"]
        system = str(messages[0]["content"])
        model = SMALL_MODEL if request.get("model") == SMALL_MODEL else MODEL
        if "response_format" in request:
            text = judge(system, json.loads(messages[-1]["content"]))
        else:
            text = answer(model, system)
        choice = {"message": {"role": "assistant", "content": text}, "finish_reason": "stop"}
        usage = {"prompt_tokens": len(str(messages)) // 4, "completion_tokens": len(text) // 4}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"model": model, "choices": [choice], "usage": usage}).encode())

    def log_message(self, format: str, *args: object) -> None:
        """Keep the terminal free for the tutorial's commands."""


def run(command: list[str], url: str) -> int:
    """Run a server that calls the stand-in, and return its exit code."""
    env = os.environ | {"EVALUATION_URL": url, "EVALUATION_MODELS": f"{MODEL},{SMALL_MODEL}"}
    # In a session of its own, the server gets one signal for Ctrl-C instead of two.
    with subprocess.Popen(command, env=env, start_new_session=True) as process:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
            signal.signal(number, lambda *_: process.terminate())
        return process.wait()


def main(port: int, command: list[str]) -> None:
    try:
        endpoint = HTTPServer(("127.0.0.1", port), Handler)
    except OSError as error:
        sys.exit(f"the stand-in cannot listen on port {port}: {error.strerror}")
    url = f"http://127.0.0.1:{endpoint.server_port}/v1"
    if command:
        print(f"the stand-in listens at {url}", flush=True)
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        sys.exit(run(command, url))
    print(url, flush=True)
    endpoint.serve_forever()


if __name__ == "__main__":
    if len(sys.argv) < 2 or not sys.argv[1].isdigit():
        sys.exit(__doc__)
    main(int(sys.argv[1]), sys.argv[2:])
