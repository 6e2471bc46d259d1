"""Asks the questions about logins. Arguments: `milena`, a folder, Kafka's class path, the provider's script, and
perhaps some of the questions. It prints `question TAB ok|fail TAB detail` for each."""

import sys
from functools import partial
from pathlib import Path

from testkit import kill_servers, run_cases

import tickets
import tokens
from servers import Kdc, Provider, Site

QUESTIONS = {
    "Kerberos": tickets.kerberos,
    "brief tickets": tickets.brief_tickets,
    "OAUTHBEARER": tokens.oauthbearer,
    "Strimzi": tokens.strimzi,
    "beside Apache Kafka": tokens.both_systems,
}


def main() -> None:
    milena, folder, class_path, script, *only = sys.argv[1:]
    home = Path(folder)
    try:
        site = Site(home, milena, class_path, Kdc(home), Provider(home, script))
        run_cases({name: partial(question, site) for name, question in QUESTIONS.items()}, only)
    finally:
        kill_servers()


main()
