"""Runs the cases for authentication over HTTP.

Arguments: milena, an empty directory, Keycloak's download, Apache Kafka's class path, and optionally some cases.
"""

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from testkit import kill_servers, run_cases

import http_access
import http_sso
from http_cluster import Cluster
from http_provider import Provider


def main() -> None:
    milena, folder, download, class_path, *only = sys.argv[1:]
    home, provider = Path(folder), Provider()
    try:
        cluster = Cluster(milena, home / "cluster", provider.url, f"{provider.url}/jwks_uri")
        http_access.prepare(cluster)
        cases: dict[str, Callable[[], str]] = {
            "decisions match the Kafka port": partial(http_access.decisions, cluster, provider),
            "logs, quotas and advice": partial(http_access.logs_quotas_and_advice, cluster, provider),
            "subject ACLs": partial(http_access.subject_acls, cluster, provider),
            "Confluent's client with a token": partial(http_access.confluent_client, cluster, provider),
            "limits per user": partial(http_access.limits, cluster, provider),
            "provider token shapes": partial(http_sso.token_shapes, cluster, provider),
            "invalid ID tokens": partial(http_sso.invalid_tokens, cluster, provider),
            "refresh and logout": partial(http_sso.refresh_and_logout, cluster, provider),
            "beside Apache Kafka": partial(http_access.beside_kafka, milena, home, provider, class_path),
            "Keycloak": partial(http_sso.keycloak, milena, home, Path(download)),
        }
        run_cases(cases, only)
    finally:
        kill_servers()


main()
