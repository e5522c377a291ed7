"""Single requests of Kafka's protocol."""

import json
import re
import socket
import typing


def ask_broker(request: typing.Any) -> typing.Any:
    with socket.create_connection(("127.0.0.1", 9092), 20) as connection, connection.makefile("rb") as answers:
        request.with_header()
        connection.sendall(request.encode(header=True, framed=True))
        response = request.header.get_response_class().decode(answers.read(int.from_bytes(answers.read(4))), header=True)
        return response.to_object() if hasattr(response, "to_object") else response.to_dict()


def error_codes(answer: object) -> list[int]:
    return [int(code) for code in re.findall(r'"error_code": (-?\d+)', json.dumps(answer))]
