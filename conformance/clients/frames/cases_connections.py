"""Misbehaving connections, and the order of responses."""
import contextlib
import os
import resource
import socket
import time

from .batches import batch, record
from .wire import (
    API_VERSIONS, Broken, METADATA, NONE, OFFSET_OUT_OF_RANGE, fetch_request, i32, log_end, produce, produce_request, read_produce, request,
)

SLOW_CONNECTIONS = 200
# How much a client that never reads may send before the broker stops reading from it.
UNREAD_BYTES_MAX = 64 << 20


def half_frames(broker):
    """A hundred connections that close in the middle of a frame."""
    whole = request(METADATA, 1, i32(0))
    for n in range(100):
        with broker.connect() as connection:
            connection.send(whole[: 1 + n % (len(whole) - 1)])


def slowloris(broker):
    """Two hundred connections with unfinished frames; one of them sends its frame byte by byte."""
    whole = request(METADATA, 1, i32(0))
    with contextlib.ExitStack() as held:
        slow = [held.enter_context(broker.connect()) for _ in range(SLOW_CONNECTIONS)]
        for connection in slow:
            connection.send(whole[:6])
        broker.expect_serving("next to the slow connections")
        for byte in whole[6:]:
            slow[0].send(bytes([byte]))
            time.sleep(0.01)
        if slow[0].response()[0] != 7:
            raise Broken("the slow request got the response to another one")


def announced(broker):
    """Half-open connections that announce the largest request take no memory from the other clients."""
    count = int(os.environ.get("HOSTILE_CONNECTIONS", "500"))
    files, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(max(files, count + 100), files_max), files_max))
    topic = broker.new_topic()
    large = batch(record(b"x" * 900_000))
    with broker.connect() as other:
        # The first large request makes the broker create its buffers.
        produce(other, topic, large)
        before = broker.resident_bytes()
        with contextlib.ExitStack() as held:
            for _ in range(count):
                held.enter_context(broker.connect()).send(i32(100 << 20) + b"\0\0")
            started = time.monotonic()
            if produce(other, topic, large) != (NONE, 1):
                raise Broken("a large request of another client failed")
            if time.monotonic() - started > 5:
                raise Broken(f"a large request of another client took {time.monotonic() - started:.1f} s")
            broker.expect_grown_less(before, (8 << 20) + count * 4096, f"for {count} half-open connections")


def pipelined(broker):
    """Pipelined requests get their responses in order, even with a long poll among them."""
    topic = broker.new_topic()
    with broker.connect() as connection:
        connection.send(fetch_request(topic, max_wait_ms=1000, correlation_id=0))
        connection.send(b"".join(request((METADATA, API_VERSIONS)[n % 2], n % 2 ^ 1, (i32(0), b"")[n % 2], n) for n in range(1, 100)))
        connection.send(produce_request(topic, batch(record(b"x")), correlation_id=100))
        for want in range(101):
            got, reader = connection.response()
            if got != want:
                raise Broken(f"response to request {got}, want {want}")
        if read_produce(reader) != (NONE, 0):
            raise Broken("the last request failed")


def acks_0(broker):
    """acks=0 gets no response, and the record is kept."""
    topic = broker.new_topic()
    with broker.connect() as connection:
        connection.send(produce_request(topic, batch(record(b"x")), acks=0, correlation_id=1))
        connection.send(request(METADATA, 1, i32(0), 2))
        got, _ = connection.response()
        if got != 2:
            raise Broken(f"request {got} got a response, want only 2")
        if log_end(connection, topic) != 1:
            raise Broken("the record is not in the log")


def acks_0_refused(broker):
    """A failure with acks=0 closes the connection, because there is no response for the error."""
    topic = broker.new_topic()
    with broker.connect() as connection:
        connection.send(produce_request(topic, batch(record(b"x"), crc=1), acks=0))
        connection.expect_closed()


def fetch_beyond_end(broker):
    """Fetch beyond the end: OFFSET_OUT_OF_RANGE without waiting."""
    topic = broker.new_topic()
    with broker.connect() as connection:
        reader = connection.ask(fetch_request(topic, offset=1_000_000, max_wait_ms=10_000))
        reader.i32()
        reader.i32()
        reader.string()
        reader.i32()
        reader.i32()
        error = reader.i16()
        if error != OFFSET_OUT_OF_RANGE:
            raise Broken(f"returned error {error}, want {OFFSET_OUT_OF_RANGE}")


def never_reading(broker):
    """A client that sends and never reads is throttled, memory bounded."""
    before = broker.resident_bytes()
    chunk = request(API_VERSIONS, 0, b"") * 2000
    with broker.connect() as connection:
        connection.socket.settimeout(2)
        sent = 0
        with contextlib.suppress(socket.timeout, ConnectionError):
            while sent < UNREAD_BYTES_MAX:
                connection.send(chunk)
                sent += len(chunk)
        if sent >= UNREAD_BYTES_MAX:
            raise Broken(f"{sent >> 20} MiB of requests were accepted although the client reads no response")
        broker.expect_serving("next to the client that never reads")
        broker.expect_grown_less(before, 64 << 20, "for a client that never reads")


CASES = {case.__name__: case for case in (
    half_frames, slowloris, announced, pipelined, acks_0, acks_0_refused, fetch_beyond_end, never_reading,
)}
