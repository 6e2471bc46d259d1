"""Milena obeys the retention settings that another engine makes through a REST catalog."""

from collections.abc import Callable
from pathlib import Path

from pyiceberg.table import Table

import catalog
from engines import sync
from programs import Site, expect, expect_in

MAX_AGE = "history.expire.max-snapshot-age-ms"


def through_catalog(site: Site) -> str:
    home = site.home / "retention"
    home.mkdir()
    backend, python = catalog.of_pyiceberg(home, home.as_uri())
    place = ("--catalog", str(home / "catalog.properties"))
    after_load: list[Callable[[], None]] = []
    ids: list[int] = []

    def racing(method: str, path: list[str], text: str) -> catalog.Answer:
        response = backend(method, path, text)
        if after_load and method == "GET" and path[-1] == "retained":
            after_load.pop()()
        return response

    def table() -> Table:
        return python.load_table("kafka.retained")

    def configure(properties: dict[str, str]) -> None:
        table().transaction().set_properties(properties).commit_transaction()

    def append() -> None:
        site.run("produce", "retained", given=b'{"n": %d}' % len(ids))
        sync(site, "retained", *place)
        ids.append(table().refs()["main"].snapshot_id)

    def retained() -> list[int]:
        return sorted(ids.index(snapshot.snapshot_id) for snapshot in table().snapshots())

    def configure_main() -> None:
        table().manage_snapshots().create_branch(ids[-1], "main", min_snapshots_to_keep=2).commit()

    site.create("retained")
    with catalog.serving(racing, Path(place[1])) as front:
        front.loses_commits = False
        for _ in range(6):
            append()
        table().manage_snapshots().create_tag(ids[0], "audit").commit()
        table().manage_snapshots().create_tag(ids[1], "temporary", max_ref_age_ms=1).commit()
        table().manage_snapshots().create_branch(ids[3], "test", min_snapshots_to_keep=2).commit()
        configure({MAX_AGE: "1", "gc.enabled": "false"})
        after_load.append(configure_main)
        append()
        expect("a setting made during an append", table().refs()["main"].min_snapshots_to_keep, 2)
        expect("the snapshots with gc.enabled=false", retained(), list(range(7)))

        configure({MAX_AGE: "30d", "gc.enabled": "true"})
        expect_in("an invalid age", MAX_AGE, site.attempt("table", "sync", "--once", "retained", *place)[2])
        configure({MAX_AGE: "1"})
        sync(site, "retained", *place)
        expect("the snapshots", retained(), [0, 2, 3, 5, 6])
        expect("the refs", sorted(table().refs()), ["audit", "main", "test"])
        expect("the rows at the tag", table().scan(snapshot_id=ids[0]).to_arrow()["n"].to_pylist(), [0])
        expect("metadata cleanup", table().properties.get("write.metadata.delete-after-commit.enabled"), "true")
    return "properties, branches and tags"
