#!/usr/bin/env python3
"""Runs the integration tests of RedisVL 0.30 on the ingress, instead of a container with Redis 8.4.

It needs the packages redisvl, sql-redis, pytest and pytest-asyncio. Tests that need a model, a service or a cluster of
containers are left out. Further arguments go to pytest.
"""

import os
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import servers

LEFT_OUT = "cluster connection langcache llmcache mcp message_history reranker semantic_router svs vectorizer".split()
# These need a model too, a server without FT.HYBRID, or FT._LIST in the ACL category @admin.
SKIPPED = "semantic_router SemanticRouter SemanticMessageHistory not_available_in_server acl_without_admin_commands".split()


class Version:
    """The tests of FT.HYBRID ask for the version of Redis first."""

    def pytest_collection_finish(self, session: Any) -> None:
        helpers = sys.modules["tests.conftest"]
        helpers.get_redis_version, helpers.get_redis_version_async = mock.Mock(return_value="8.4.0"), mock.AsyncMock(return_value="8.4.0")


def main() -> None:
    parser = servers.options(__doc__)
    parser.add_argument("source", type=Path, help="the unpacked source of RedisVL")
    parser.add_argument("--cores", type=int, default=2)
    given, more = parser.parse_known_args()
    with servers.ringmaster(given, given.cores) as client:
        containers = sys.modules["testcontainers"] = sys.modules["testcontainers.compose"] = mock.Mock()
        containers.DockerCompose().get_service_host_and_port.return_value = client.socket.getpeername()
        os.chdir(given.source)
        files = [str(file) for file in sorted(Path("tests/integration").glob("test_*.py")) if not any(word in file.name for word in LEFT_OUT)]
        chosen = ["-m", "not requires_hf", "-k", f"not ({' or '.join(SKIPPED)})"]
        sys.exit(pytest.main([*files, "-qq", *chosen, *more], plugins=[Version()]))


if __name__ == "__main__":
    main()
