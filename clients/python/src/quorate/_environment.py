"""The variables that configure the `quorate` command and every client."""

from __future__ import annotations

import os
import re

LOCAL_NODES = "http://127.0.0.1:7777,http://127.0.0.1:7778,http://127.0.0.1:7779"


def nodes_from_environment() -> list[str]:
    nodes = os.environ.get("QUORATE_NODES")
    # Otherwise the client would quietly use a cluster on this machine.
    for name in "QUORATE_NODE", "QUORATE_URL":
        if not nodes and os.environ.get(name):
            raise ValueError(f"{name} is not a setting. Rename it to QUORATE_NODES")
    scheme = "https" if os.environ.get("QUORATE_TLS_CA") else "http"
    return [_url_of(node.strip(), scheme) for node in (LOCAL_NODES if nodes is None else nodes).split(",")]


def _url_of(node: str, scheme: str) -> str:
    """A node is a URL, or a host with an optional port."""
    if "/" in node or not node:
        return node
    address = f"[{node}]" if node.count(":") > 1 and not node.startswith("[") else node
    return f"{scheme}://{address}" + ("" if re.search(r":\d+$", address) else ":7777")
