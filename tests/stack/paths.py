#!/usr/bin/env python3
"""Runs the JSONPath Compliance Test Suite (github.com/jsonpath-standard/jsonpath-compliance-test-suite) with JSON.GET.

A valid path must give the suite's result or an error, and an invalid one an error. The exit status is 1 otherwise.
"""

import collections
import json
import sys
from pathlib import Path
from typing import Any

import servers
from servers import Client, Error

# RFC 9535 forbids a digit after the dot, but programs for Redis address members such as IDs that way.
OF_REDIS = {"$.1": {"invalid_selector": False, "document": {"1": "found"}, "result": ["found"]}}


def outcome(client: Client, case: dict[str, Any]) -> str:
    client.call("JSON.SET", "k", "$", json.dumps(case.get("document", {})))
    reply = client.call("JSON.GET", "k", case["selector"], raises=False)
    if case.get("invalid_selector"):
        return "invalid and refused" if isinstance(reply, Error) else "wrong"
    if isinstance(reply, Error):
        return "valid and refused"
    return "right" if json.loads(reply) in case.get("results", [case.get("result")]) else "wrong"


def main() -> None:
    parser = servers.options(__doc__)
    parser.add_argument("suite", type=Path, help="the suite's cts.json")
    given, counts = parser.parse_args(), collections.Counter(wrong=0)
    with servers.ringmaster(given, 1) as client:
        for case in json.loads(given.suite.read_text())["tests"]:
            counts[result := outcome(client, case | OF_REDIS.get(case["selector"], {}))] += 1
            if result == "wrong":
                print(f"{case['name']}: {case['selector']!r}")
    print(", ".join(f"{count} {result}" for result, count in counts.most_common()))
    sys.exit(counts["wrong"] > 0)


if __name__ == "__main__":
    main()
