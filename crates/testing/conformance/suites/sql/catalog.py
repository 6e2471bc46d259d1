"""A REST catalog with logins, which loses some of its answers. Another project's code decides about each commit."""

import json
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from pyiceberg import exceptions
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.partitioning import PartitionSpec
from pyiceberg.schema import Schema
from pyiceberg.table import CommitTableRequest

from engines import s3, s3_properties

Answer = tuple[int, Any]

# It gets the method, the parts of the path behind `namespaces`, and the body.
Backend = Callable[[str, list[str], str], Answer]

CREDENTIAL = "writer:only-for-this-test"


def error(status: int, message: str) -> Answer:
    return status, {"error": {"message": message, "type": "Exception", "code": status}}


def of_pyiceberg(home: Path, warehouse: str = "s3://bucket/rest") -> tuple[Backend, SqlCatalog]:
    """By default its tables are in S3, for which it hands out the credentials."""
    catalog = SqlCatalog("judge", uri=f"sqlite:///{home}/catalog.db", warehouse=warehouse, **s3_properties())

    def loaded(name: tuple[str, str]) -> Answer:
        table = catalog.load_table(name)
        handed = [{"prefix": table.location(), "config": s3_properties()}]
        metadata = json.loads(table.metadata.model_dump_json())
        return 200, {"metadata-location": table.metadata_location, "metadata": metadata, "storage-credentials": handed}

    def answer(method: str, path: list[str], text: str) -> Answer:
        body = json.loads(text or "{}")
        match method, path:
            case "POST", []:
                catalog.create_namespace(tuple(body["namespace"]))
                return 200, body
            case "GET", [space]:
                return 200, {"namespace": [space], "properties": catalog.load_namespace_properties(space)}
            case "GET", [space, "tables"]:
                return 200, {"identifiers": [{"namespace": [a], "name": b} for a, b in catalog.list_tables(space)]}
            case "POST", [space, "tables"]:
                schema, spec = (
                    Schema.model_validate(body["schema"]),
                    PartitionSpec.model_validate(body["partition-spec"]),
                )
                catalog.create_table((space, body["name"]), schema, partition_spec=spec, properties=body["properties"])
                return loaded((space, body["name"]))
            case "POST", [space, "tables", name]:
                request = CommitTableRequest.model_validate_json(text)
                catalog.commit_table(catalog.load_table((space, name)), request.requirements, request.updates)
                return loaded((space, name))
            case "GET", [space, "tables", name]:
                return loaded((space, name))
            case "DELETE", [space, "tables", name]:
                catalog.purge_table((space, name))
                return 204, None
        return error(400, "no such route")

    def backend(method: str, path: list[str], text: str) -> Answer:
        try:
            return answer(method, path, text)
        except (exceptions.NoSuchTableError, exceptions.NoSuchNamespaceError) as why:
            return error(404, str(why))
        except (exceptions.CommitFailedException, exceptions.TableAlreadyExistsError) as why:
            return error(409, str(why))
        except ValueError as why:
            return error(400, str(why))

    return backend, catalog


@dataclass
class Front:
    backend: Backend
    uri: str = ""
    tokens: int = 0
    requests: int = 0
    commits: int = 0
    has_committed: bool = False
    loses_commits: bool = True
    # Whether the table is missing once after its next commit.
    forgets: bool = False
    signed: list[bool] = field(default_factory=list)

    def is_signed(self, method: str, target: str, headers: dict[str, str], text: str) -> bool:
        names = headers["authorization"].split("SignedHeaders=")[1].split(",")[0].split(";")
        request = AWSRequest(method, self.uri + target, {name: headers[name] for name in names}, text.encode())
        request.context["timestamp"] = headers["x-amz-date"]
        signer = SigV4Auth(Credentials(*s3()[1:]), "execute-api", "eu-west-1")
        due = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        self.signed.append(headers["authorization"].endswith(due))
        return self.signed[-1]

    def answer(self, method: str, target: str, headers: dict[str, str], text: str) -> Answer:
        path = urllib.parse.urlsplit(target).path.strip("/").split("/")
        if path == ["v1", "oauth", "tokens"]:
            form = dict(urllib.parse.parse_qsl(text))
            if f"{form['client_id']}:{form['client_secret']}" != CREDENTIAL:
                return 401, {"error": "invalid_client", "error_description": f"{form['client_secret']} is wrong"}
            self.tokens += 1
            self.requests = 0
            return 200, {"access_token": f"token-{self.tokens}", "token_type": "bearer"}
        self.requests += 1
        login = headers.get("authorization", "")
        # A token ends without notice.
        has_token = login == f"Bearer token-{self.tokens}" and self.requests < 9
        if not (self.is_signed(method, target, headers, text) if login.startswith("AWS4") else has_token):
            return error(401, "who are you?")
        if path == ["v1", "config"]:
            return 200, {"defaults": {}, "overrides": {"prefix": "a/b"}}
        if self.forgets and self.has_committed:
            self.forgets = False
            return error(404, "it has another name for a moment")
        if not self.loses_commits:
            return self.backend(method, path[4:], text)
        is_commit = method == "POST" and len(path) == 7
        self.commits += is_commit
        if is_commit and self.commits % 4 == 1:
            return error(503, "it has not arrived")
        answer = self.backend(method, path[4:], text)
        self.has_committed = is_commit
        lost = (408, {"message": "a proxy gives up"}) if self.commits % 8 == 2 else error(504, "the answer is lost")
        return lost if is_commit and self.commits % 4 == 2 else answer


@contextmanager
def serving(backend: Backend, file: Path) -> Iterator[Front]:
    """Writes the file for `--catalog`."""
    front = Front(backend)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            text = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
            headers = {name.lower(): value for name, value in self.headers.items()}
            status, body = front.answer(self.command, self.path, headers, text)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(b"" if body is None else json.dumps(body).encode())

        do_POST = do_DELETE = do_GET

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        front.uri = f"http://127.0.0.1:{server.server_port}"
        file.write_text(f"uri={front.uri}\r\nwarehouse=a b\r\ncredential={CREDENTIAL}\r\n")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield front
        finally:
            server.shutdown()
