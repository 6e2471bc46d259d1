"""Asks the questions about logins. Arguments: `milena`, a folder, Kafka's class path, the provider's script, and
perhaps some of the questions. It prints `question TAB ok|fail TAB detail` for each."""

import signal
import sys
import traceback
from pathlib import Path

import tickets
import tokens
from servers import STARTED, Kdc, Provider, Site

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
        for name, question in QUESTIONS.items():
            try:
                if name in only or not only:
                    print(f"{name}\tok\t{question(site)}", flush=True)
            except Exception as error:  # noqa: BLE001 - the other questions go on
                traceback.print_exc()
                print(f"{name}\tfail\t{error!r}", flush=True)
    finally:
        for server in STARTED:
            server.stop(signal.SIGKILL)


main()
