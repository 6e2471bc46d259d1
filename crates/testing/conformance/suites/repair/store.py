"""The remote store: a directory, or a bucket in the S3 emulator that the runner has started."""

import os
import re
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

from cases import require

LAYOUT = "kafka-tiered-storage"
# The emulator requires a signature, but does not verify it.
HEADERS = {
    "Authorization": "AWS4-HMAC-SHA256 Credential=any/0/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=0"
}


class Directory:
    def __init__(self, root: Path) -> None:
        self.root = root / LAYOUT
        root.mkdir()
        # Apache Kafka understands these too.
        self.settings = {
            "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
            "rsm.config.dir": str(root),
        }

    def names(self, topic: str) -> list[str]:
        return sorted(str(path.relative_to(self.root)) for path in self.root.glob(f"{topic}-0-*/*"))

    def read(self, name: str) -> bytes:
        return (self.root / name).read_bytes()

    def write(self, name: str, data: bytes | None) -> None:
        overwrite(self.root / name, data)


class Bucket:
    def __init__(self, url: str) -> None:
        self.settings = {"milena.remote.storage": url}
        self.bucket, self.prefix = urlsplit(url).netloc, f"{urlsplit(url).path[1:]}/{LAYOUT}/"

    def names(self, topic: str) -> list[str]:
        listing = self.request("GET", f"?list-type=2&prefix={self.prefix}{topic}-0-").decode()
        return sorted(re.findall(f"<Key>{self.prefix}(.*?)</Key>", listing))

    def read(self, name: str) -> bytes:
        return self.request("GET", f"/{self.prefix}{name}")

    def write(self, name: str, data: bytes | None) -> None:
        self.request("DELETE" if data is None else "PUT", f"/{self.prefix}{name}", data)

    def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        connection = HTTPConnection(urlsplit(os.environ["AWS_ENDPOINT_URL"]).netloc, timeout=60)
        try:
            connection.request(method, f"/{self.bucket}{path}", body, HEADERS)
            response = connection.getresponse()
            require(response.status < 300, f"{method} {path}: {response.status}")
            return response.read()
        finally:
            connection.close()


Store = Directory | Bucket


def overwrite(path: Path, data: bytes | None) -> None:
    """Changes a file in place, so that a broker that has it open sees the change. `None` deletes it."""
    if data is None:
        path.unlink()
        return
    with path.open("r+b") as file:
        file.write(data)
        file.truncate()
