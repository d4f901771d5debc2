"""A scripted chat endpoint for tutorial.md. It is not a model: two rules compute each reply from the request.

Usage: python3 stand_in.py PORT
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer


def answer(system: str) -> str:
    """Repeat the policy in the system message, or only its first sentence if the instructions ask for one."""
    instructions, _, policy = system.partition("Policy:")
    if "one sentence" in instructions:
        policy = policy.replace(". ", ".\n").split("\n")[0]
    return policy.strip() or "I do not know."


def judge(case: dict[str, str]) -> str:
    """Pass an answer that contains the expected one or, without that, is a quotation from its context."""
    if "expected" in case:
        passed = case["expected"] in case["answer"]
        reason = "It has the expected text." if passed else f"Expected: {case['expected']}"
    elif "context" in case:
        passed = case["answer"] in case["context"]
        reason = "It quotes the context." if passed else "It is no quotation from the context."
    else:
        return "The stand-in judges only faithfulness, correctness and same-claim."
    return json.dumps({"reason": reason, "score": int(passed)})


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        messages = request["messages"]
        if "response_format" in request:
            text = judge(json.loads(messages[-1]["content"]))
        else:
            text = answer(str(messages[0]["content"]))
        choice = {"message": {"role": "assistant", "content": text}, "finish_reason": "stop"}
        usage = {"prompt_tokens": len(str(messages)) // 4, "completion_tokens": len(text) // 4}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"model": "stand-in", "choices": [choice], "usage": usage}).encode())

    def log_message(self, format: str, *args: object) -> None:
        """Keep the terminal free for the tutorial's commands."""


if __name__ == "__main__":
    with HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler) as server:
        print(f"http://127.0.0.1:{server.server_port}/v1", flush=True)
        server.serve_forever()
