"""A stand-in for OpenAI's Responses API, so that the examples run without a key. It knows only their conversation."""

import json
import os
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


def reply_to(request: dict[str, Any]) -> dict[str, Any]:
    items = request["input"]
    last = max(index for index, item in enumerate(items) if item.get("role") == "user")
    question, called = str(items[last]["content"]), [item.get("name") for item in items[last:]]
    if "refund" in question:
        steps = {"find_order": {"order_id": "A-17"}, "search_policies": {"query": "refund"}}
        preference = "store credit" if "Prefers store credit" in json.dumps(request) else "a card payment"
        answer = f"Order A-17 arrived 12 days ago, within the 30 days of our policy. You get {preference}."
    else:
        steps, answer = {"remember": {"fact": "Prefers store credit for a refund"}}, "Noted."
    for name, arguments in steps.items():
        if name not in called:
            call_id = "call_" + uuid.uuid4().hex
            return {"type": "function_call", "call_id": call_id, "name": name, "arguments": json.dumps(arguments)}
    text = {"type": "output_text", "text": answer, "annotations": []}
    return {"type": "message", "role": "assistant", "content": [text]}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        output = [reply_to(request) | {"id": "item_" + uuid.uuid4().hex, "status": "completed"}]
        reply = {"id": "resp_" + uuid.uuid4().hex, "object": "response", "created_at": 0, "status": "completed"}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(reply | {"model": "scripted", "output": output}).encode())

    def log_message(self, *_: Any) -> None:
        pass


def settings() -> dict[str, Any]:
    """Start the scripted model and return the arguments of a client for it; none if EXAMPLE_MODEL names a real one."""
    if os.environ.get("EXAMPLE_MODEL"):
        return {}
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return {"base_url": f"http://127.0.0.1:{server.server_port}/v1", "api_key": "none"}


MODEL = os.environ.get("EXAMPLE_MODEL") or "scripted"
