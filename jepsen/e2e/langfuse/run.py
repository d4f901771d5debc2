"""Start a server, and test each SDK against it: run.py BINARY SDK_DIRECTORY [py2 py3 py4 py5 js]."""

import os
import re
import secrets
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent


def command(sdk: Path) -> list[str]:
    if sdk.name == "js":  # Node.js looks for packages beside the script
        return ["node", "--test-reporter=spec", str(shutil.copy(HERE / "sdks.test.mjs", sdk))]
    return [str(sdk / "bin/python"), "-m", "unittest", "test_python2" if sdk.name == "py2" else "test_python3"]


def main(binary: str, directory: str, *names: str) -> None:
    key = secrets.token_hex(24)
    serve = [binary, "dev", "--in-memory", "--grpc-port", "0", "--metrics-port", "0"]
    settings = {"API_KEYS": key, "LOG_LEVEL": "warn"}
    with subprocess.Popen(serve, env=settings, text=True, stdout=subprocess.PIPE) as server:
        try:
            ready = next((line for line in server.stdout or [] if line.startswith("ready ")), None)
            if ready is None:
                sys.exit("the server did not start")
            host = "http://" + re.findall(r"grpc=(\S+)", ready)[0]
            # The SDKs differ in the name of the variable, and send to Langfuse's cloud without it.
            env = dict.fromkeys(["LANGFUSE_HOST", "LANGFUSE_BASE_URL", "LANGFUSE_BASEURL"], host) | {
                "LANGFUSE_PUBLIC_KEY": "pk-lf-any",
                "LANGFUSE_SECRET_KEY": key,
                "LITELLM_LOCAL_ANTHROPIC_BETA_HEADERS": "True",
                "LITELLM_LOCAL_MODEL_COST_MAP": "True",
                "PATH": os.environ["PATH"],
                "PYTHONPYCACHEPREFIX": str(Path(directory, "pycache").resolve()),
            }
            failed = []
            for name in names or ["py2", "py3", "py4", "py5", "js"]:
                print("==", name, flush=True)
                if subprocess.run(command(Path(directory, name).resolve()), env=env, cwd=HERE, timeout=600).returncode:
                    failed.append(name)
        finally:
            server.terminate()
    if failed:
        sys.exit("failed: " + " ".join(failed))


if __name__ == "__main__":
    main(*sys.argv[1:])
