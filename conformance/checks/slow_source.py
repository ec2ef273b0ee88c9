"""A source that responds like Kafka 3.6 and 3.7 with a slow object store: without records, if the fetch waits too briefly."""
import contextlib
import socket
import struct
import threading
from collections.abc import Callable, Iterator

from fixtures.broker import free_ports

from .backups import Scene, servers, sizes, until

FETCH = 1
RECORDS = 5
# From `max_wait_ms` to the offset of the only partition, in Fetch v15 and later.
OFFSET_AT = 21 + 1 + 16 + 1 + 8


@contextlib.contextmanager
def relay(port: int, broker_port: int, read_ms: Callable[[], int]) -> Iterator[None]:
    """Moves a fetch to the end of the log if it waits less than `read_ms`."""

    def pass_requests(client: socket.socket, broker: socket.socket) -> None:
        with contextlib.suppress(OSError), client.makefile("rb") as stream:
            while size := stream.read(4):
                request = bytearray(stream.read(int.from_bytes(size, "big")))
                key, _, _, name_bytes = struct.unpack_from(">hhih", request)
                body = 10 + name_bytes + 1
                if key == FETCH and struct.unpack_from(">i", request, body)[0] < read_ms():
                    struct.pack_into(">q", request, body + OFFSET_AT, RECORDS)
                broker.sendall(size + request)

    def pass_responses(client: socket.socket, broker: socket.socket) -> None:
        with contextlib.suppress(OSError), client, broker:
            while data := broker.recv(65536):
                client.sendall(data)

    def accept(listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while client := listener.accept()[0]:
                with contextlib.suppress(ConnectionRefusedError):
                    ends = (client, socket.create_connection(("127.0.0.1", broker_port)))
                    for work in (pass_requests, pass_responses):
                        threading.Thread(target=work, args=ends, daemon=True).start()

    with socket.create_server(("127.0.0.1", port)) as listener:
        threading.Thread(target=accept, args=[listener], daemon=True).start()
        yield


def with_a_slow_store(scene: Scene) -> None:
    (port, inner), read_ms = free_ports(2), 60_000
    settings = [
        f"listeners=PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{{controller}},SLOW://127.0.0.1:{inner}",
        f"advertised.listeners=PLAINTEXT://127.0.0.1:{{port}},SLOW://127.0.0.1:{port}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SLOW:PLAINTEXT",
    ]
    with scene.nodes("source", 1, settings) as source, scene.nodes("target", 1) as target, relay(port, inner, lambda: read_ms):
        scene.kalda("topics", source, "--create", "--topic", "t", "--partitions", 1)
        scene.kcat(servers(source), "-P", "-t", "t", stdin="v\n" * RECORDS)
        scene.kalda("mirror", target, "start", "--source", f"127.0.0.1:{port}")
        until("problem", lambda: "returns none within" in scene.kalda("mirror", target, "status", check=False).stdout)
        read_ms = 3000
        until("records", lambda: sizes(scene, target, "t") == RECORDS)
        until("end of the problem", lambda: scene.kalda("mirror", target, "status", check=False).returncode == 0)
