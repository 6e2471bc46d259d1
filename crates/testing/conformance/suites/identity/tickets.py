"""Do Kerberos' tickets log in, for clients and between nodes, also on a bad day?"""

import os
import signal
from pathlib import Path

from testkit import Server, Wrong, attempt, expect_in, run, until

from servers import REALM, Node, Site

RULES = (
    f"sasl.kerberos.principal.to.local.rules=RULE:[2:$1@$0](etl@{REALM})s/@.*/-job/U,RULE:[1:$1]([a-m].*),RULE:[2:$1]"
)


def children(node: Node) -> list[int]:
    tasks = Path(f"/proc/{node.process and node.process.pid}/task").iterdir()
    return [int(pid) for task in tasks for pid in (task / "children").read_text().split()]


def kerberos(site: Site) -> str:
    kdc = site.kdc
    for name in ["ann", "zed", "etl/host", "other/localhost"]:
        kdc.add(name)
    first = Node(site, "kerberos-1", [RULES]).start()
    second = Node(site, "kerberos-2", [RULES], first).start()
    ann = kdc.client("ann")
    first.ask(ann, "topic create orders --replication-factor 2 --set min.insync.replicas=2")
    first.ask(ann, "produce orders", "one\n")
    expect_in("orders", first.tool("TopicCommand", ann, "--list"))
    first.knows_as("ETL-JOB", kdc.client("etl/host"), KRB5_TRACE="/dev/stdout")
    run(*(str(word).replace("localhost:", "127.0.0.1:") for word in first.command(ann, "topic list")))

    cache = f"{kdc.home}/tickets"
    from_kinit = ["sasl.kerberos.service.name=kafka"]
    expect_in("kinit", first.refuses(from_kinit))
    run("kinit", "-k", "-t", kdc.keytab("ann"), "-c", cache, "ann")
    first.knows_as("ann", from_kinit, KRB5CCNAME=cache)
    both = kdc.module("ann").replace("storeKey", "useTicketCache").replace(".keytab", ".lost")
    first.knows_as("ann", [*ann, f"sasl.jaas.config={both}"], KRB5CCNAME=cache)
    expect_in("ann.lost", first.refuses([*ann, f"sasl.jaas.config={both.replace('useTicketCache', 'storeKey')}"]))
    kcat = ["kcat", "-b", first.address, "-X", "security.protocol=SASL_PLAINTEXT"]
    kcat += ["-X", "sasl.kerberos.min.time.before.relogin=0", "-C", "-e", "-t", "orders"]
    expect_in("one", run(*kcat, KRB5CCNAME=cache))

    first.refuses(kdc.client("zed"))
    first.logs(f"no rule in sasl.kerberos.principal.to.local.rules matches zed@{REALM}")
    first.refuses([*ann, "sasl.kerberos.service.name=other"])
    first.logs(f"kafka/localhost@{REALM} cannot accept the ticket")
    expect_in("nobody/localhost", first.refuses([*ann, "sasl.kerberos.service.name=nobody"]))

    for kind in ["rc4-hmac", "aes256-sha2", "aes256-sha1"]:
        kdc.new_key("kafka/localhost", kind)
        first.knows_as("ann", ann)
    for pid in children(first):
        os.kill(pid, signal.SIGKILL)
    first.logs("milena-kerberos exited")
    first.knows_as("ann", ann)

    kdc.stop()
    try:
        expect_in("KDC", first.refuses(ann))
        first.ask(from_kinit, "produce orders", "two\n", KRB5CCNAME=cache)
        second.stop()
        alone = Node(site, "kerberos-3", []).start()
        alone.knows_as("ann", from_kinit, KRB5CCNAME=cache)
        alone.stop()
    finally:
        kdc.start()
    first.stop()

    kdc.keytab("kafka/localhost").rename(site.home / "moved")
    succeeds, said = attempt(site.milena, "server", "--config", first.file)
    checked = attempt(site.milena, "server", "--config", first.file, "--check")[1]
    (site.home / "moved").rename(kdc.keytab("kafka/localhost"))
    if succeeds:
        raise Wrong("a node starts without its keytab")
    for text in [said, checked]:
        expect_in("cannot use the keyTab", text)
    return "Java, librdkafka, commands and nodes"


def brief_tickets(site: Site) -> str:
    """A command's logins last four seconds, and its tickets ten."""
    site.kdc.add("brief", "aes256-sha1", "-maxlife", "10 seconds")
    node = Node(site, "brief", ["connections.max.reauth.ms=4000"]).start()
    login = site.kdc.client("brief")
    node.ask(login, "topic create orders")
    before = site.kdc.log.read_text().count(f"brief@{REALM} for krbtgt")
    reader = Server(site.home / "reader.log")
    reader.launch(*node.command(login, "consume orders --follow"))
    until("it gets new tickets", lambda: site.kdc.log.read_text().count(f"brief@{REALM} for krbtgt") >= before + 3)
    node.ask(login, "produce orders", "late\n")
    reader.logs("late")
    reader.stop()
    node.stop()
    return "renewed from the keytab"
