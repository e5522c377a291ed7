"""An HTTP proxy that fails chosen requests."""

import contextlib
import http.client
import http.server
import threading
from collections.abc import Iterator

PAGE = b"<html><h1>Bad Gateway</h1></html>\n"


@contextlib.contextmanager
def proxy(address: str, faults: list[int | str]) -> Iterator[str]:
    """Runs a proxy that spoils one answer for each fault, after the server has given it. A number is the
    status of a page that is sent in its place, and "cut" ends it early. Each answer ends with its connection."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def relay(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            connection = http.client.HTTPConnection(address, timeout=20)
            # The proxy reads whole answers, so each of them has to end.
            path = self.path + ("&limit=2" if "follow" in self.path else "")
            connection.request(self.command, path, body, {name: value for name, value in self.headers.items() if name != "Host"})
            answer = connection.getresponse()
            status, kind, text = answer.status, answer.headers["Content-Type"], answer.read()
            fault = faults.pop(0) if faults else None
            if isinstance(fault, int):
                status, kind, text = fault, "text/html", PAGE
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.end_headers()
            self.wfile.write(text[:-9] if fault == "cut" else text)

        do_GET = do_POST = do_PUT = relay

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
