"""Registers an instance with the local agent, keeps it healthy and follows its service.

    python3 examples/discovery.py web 8080

Set RUMORD_HTTP if the agent is not at 127.0.0.1:7481, and RUMORD_TOKEN if it needs a token.
"""

import json
import os
import signal
import sys
import threading
import time
from http.client import HTTPException
from urllib.request import ProxyHandler, Request, build_opener

AGENT = os.environ.get("RUMORD_HTTP", "127.0.0.1:7481")
TOKEN = os.environ.get("RUMORD_TOKEN")
OPENER = build_opener(ProxyHandler({}))


def call(method, path, body=None, timeout=5):
    origin = AGENT if "://" in AGENT else f"http://{AGENT}"
    data = None if body is None else json.dumps(body).encode()
    request = Request(origin + path, data, {"Content-Type": "application/json"}, method=method)
    if TOKEN:
        request.add_header("Authorization", f"Bearer {TOKEN}")
    with OPENER.open(request, timeout=timeout) as response:
        return json.loads(response.read() or "null")


def heartbeat(instance, definition):
    """Reports the instance as healthy, and registers it if the agent has forgotten it."""
    registered = True
    while True:
        try:
            if not registered:
                call("PUT", f"/v1/self/services/{instance}", definition)
            call("PUT", f"/v1/self/checks/service:{instance}", {"status": "passing"})
            registered = True
        except (OSError, HTTPException) as error:
            print(f"heartbeat failed: {error}", file=sys.stderr)
            registered = False
        time.sleep(1)


def follow(service):
    """Prints the addresses that should receive traffic, whenever they change."""
    index, known = 0, None
    while True:
        try:
            query = f"service={service}&passing&index={index}&wait=30s"
            answer = call("GET", f"/v1/services?{query}", timeout=35)
        except (OSError, HTTPException) as error:
            # The agent is down or has an incomplete view, so keep the known addresses.
            print(f"discovery failed: {error}", file=sys.stderr)
            index = 0
            time.sleep(1)
            continue
        index = answer["index"]
        addresses = sorted(f"{one['address']}:{one['port']}" for one in answer["instances"])
        if addresses != known:
            known = addresses
            print(json.dumps(addresses), flush=True)


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    service, port = sys.argv[1], int(sys.argv[2])
    instance = f"{service}-{port}"
    check = {"ttl": "5s", "deregister_after": "1m"}
    definition = {"name": service, "port": port, "checks": [check]}
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    call("PUT", f"/v1/self/services/{instance}", definition)
    try:
        threading.Thread(target=heartbeat, args=(instance, definition), daemon=True).start()
        follow(service)
    finally:
        call("DELETE", f"/v1/self/services/{instance}")


if __name__ == "__main__":
    main()
