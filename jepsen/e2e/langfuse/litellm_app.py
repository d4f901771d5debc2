"""Two turns through LiteLLM with mock responses: litellm_app.py SESSION. It prints the tokens that they took."""

import os
import sys

import litellm

litellm.telemetry, litellm.success_callback = False, ["langfuse"]
messages, tokens = [], 0
for question, answer in (("Capital of France?", "Paris"), ("And Peru?", "Lima")):
    messages.append({"role": "user", "content": question})
    reply = litellm.completion(
        "gpt-4o",
        list(messages),
        mock_response=answer,
        metadata={"session_id": sys.argv[1], "trace_user_id": "ada"},
        api_base=os.environ["LANGFUSE_HOST"],
    )
    messages.append({"role": "assistant", "content": answer})
    tokens += reply.usage.total_tokens
print(tokens)
