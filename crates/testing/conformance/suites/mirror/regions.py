"""Two clusters of three nodes go through a switchover, a disaster and a failback, under load and crashes."""

from collections import Counter

from testkit import until

from nodes import Cluster, require
from records import Ledger, Load, Place, consume, read_all

TOPICS = ("orders", "payments")


def progress(load: Load) -> None:
    goals = {topic: load.count(topic) + 40 for topic in TOPICS}
    until(f"{load.name} makes progress", lambda: all(load.count(topic) >= goal for topic, goal in goals.items()))


def crash(cluster: Cluster, node: int, load: Load) -> None:
    """Kills a node, which leads some of the partitions, and restarts it."""
    cluster.wait_until_in_sync()
    cluster.kill(node)
    progress(load)
    cluster.start(node)


def wait_for_states(cluster: Cluster, mirror: str, states: set[str]) -> None:
    def has_states() -> bool:
        partitions = cluster.partitions(mirror)
        is_current = all(it["state"] == "FAILED" or it["lag"] is not None for it in partitions)
        return len(partitions) == 12 and is_current and {it["state"] for it in partitions} <= states

    until(f"mirror {mirror} is {states}", has_states)


def switch(old: Cluster, back: str, new: Cluster, mirror: str, load: Load) -> Ledger:
    old.run("mirror", "start", back, "--topics", ",".join(TOPICS), "--yes")
    new.wait_until_in_sync()
    new.kill(1)
    new.run("mirror", "stop", mirror, "--yes")
    new.start(1)
    return load.stop()


def verify(cluster: Cluster, ledgers: list[Ledger]) -> dict[Place, bytes]:
    stored = {place: record[0] for topic in TOPICS for place, record in read_all(cluster.client, topic).items()}
    for ledger in ledgers:
        lost = [place for place, value in ledger.acknowledged.items() if stored.get(place) != value]
        require(not lost, f"{cluster.home.name} lacks {len(lost)} acknowledged records, such as {lost[:3]}")
        require(ledger.aborted.isdisjoint(stored.values()), f"{cluster.home.name} shows aborted records")
    repeated = [value for value, count in Counter(stored.values()).items() if count > 1]
    require(not repeated, f"{cluster.home.name} has duplicates, such as {repeated[:3]}")
    return stored


def switchover_disaster_failback() -> str:
    east, west = Cluster("east", 3), Cluster("west", 3)
    east.start()
    west.start()
    for cluster in (east, west):
        cluster.run("cluster", "wait", "--ignore", "disk_full")
    for topic in TOPICS:
        east.run("topic", "create", topic, "--partitions", 6)
    load = Load(east.client, "first")
    west.run("mirror", "create", "dr", "--source", east.bootstrap, "--topics", ",".join(TOPICS))
    east.run("mirror", "create", "back", "--source", west.bootstrap)
    wait_for_states(west, "dr", {"MIRRORING"})
    crash(east, 2, load)
    crash(west, 2, load)
    consumed = consume(east.client, "billing", "orders", 50)

    ledgers = [switch(east, "back", west, "dr", load)]
    verify(west, ledgers)
    load = Load(west.client, "second")
    wait_for_states(east, "back", {"MIRRORING"})
    crash(west, 3, load)
    crash(east, 3, load)

    # East misses the last records of west, which is then lost.
    east.kill()
    progress(load)
    west.kill()
    second = load.stop()
    east.start()
    east.run("mirror", "stop", "back", "--force", "--yes")
    load = Load(east.client, "third")
    progress(load)

    west.start()
    west.run("mirror", "start", "dr", "--yes")
    cuts = west.json("mirror", "recover", "dr", "--dry-run")["truncated_partitions"]
    diverged = {(cut["topic"], cut["partition"]): cut["diverged_at"] for cut in cuts}
    stranded = {place for place in second.acknowledged if place[2] >= diverged.get(place[:2], place[2] + 1)}
    require(stranded, "no records were stranded")
    verify(west, [*ledgers, second])
    west.run("mirror", "recover", "dr", "--truncate", "--yes")
    # In each partition, the forced stop aborted the transaction that was open there, although its producer saw it
    # commit. Partitions lag by different amounts, so these may be several transactions.
    on_east = read_all(east.client, "payments")
    payments = sorted(place for place in second.acknowledged.keys() - stranded if place[0] == "payments")
    transactions = {place: second.acknowledged[place].rsplit(b"-", 1)[0] for place in payments}
    last = {place[:2]: transactions[place] for place in payments}
    lost = {place for place in payments if place not in on_east and transactions[place] == last[place[:2]]}
    second.acknowledged = {place: it for place, it in second.acknowledged.items() if place not in stranded | lost}
    wait_for_states(west, "dr", {"MIRRORING"})
    crash(west, 2, load)

    ledgers += [second, switch(east, "back", west, "dr", load)]
    load = Load(west.client, "fourth")
    progress(load)
    ledgers.append(load.stop())
    stored = verify(west, ledgers)
    orders = sorted(place for place in stored if place[0] == "orders")
    consumed += consume(west.client, "billing", "orders", len(orders) - len(consumed))
    require(sorted(consumed) == orders, "the group skipped or repeated records")
    until("east has caught up", lambda: all(it["lag"] == 0 for it in east.partitions("back")))
    for topic in TOPICS:
        same = read_all(east.client, topic, "read_uncommitted") == read_all(west.client, topic, "read_uncommitted")
        require(same, f"{topic} differs between the clusters")
    return f"{len(stored)} records kept, {len(stranded)} stranded by the disaster"
