"""MinIO with the bucket `lake`."""

import contextlib
import pathlib
import shutil
from collections.abc import Iterator

from serve_kit import free_port, running

KEY, SECRET = "loghold", "a-long-password"


@contextlib.contextmanager
def minio(home: pathlib.Path) -> Iterator[int]:
    """Gives its port."""
    program, port = shutil.which("minio"), free_port()
    if not program:
        raise SystemExit("minio is not on PATH")
    (home / "minio/lake").mkdir(parents=True)
    words = [program, "server", "--quiet", "--address", f"127.0.0.1:{port}", str(home / "minio")]
    with running(words, port, MINIO_ROOT_USER=KEY, MINIO_ROOT_PASSWORD=SECRET, MINIO_UPDATE="off", MINIO_BROWSER="off", HOME=str(home)):
        yield port


def variables_for(port: int) -> dict[str, str]:
    keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": "us-east-1"}
    return keys | {"AWS_ALLOW_HTTP": "true", "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}"}
