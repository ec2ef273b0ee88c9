"""A store that responds with 503 for a long time. A gate in front of SeaweedFS plays it."""
import contextlib
import re
import select
import signal
import socket
import socketserver
import threading
import time
import urllib.parse

from fixtures import object_stores
from fixtures.check import expect, expect_contains

from . import tiered
from .mixed import eventually

BODY = b"<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>"
SLOW_DOWN = b"HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(BODY), BODY)
# The producer writes once in each of these parts of the outage.
STEPS = 12


class Gate(socketserver.ThreadingTCPServer):
    """Passes connections on to the store while it is open."""
    daemon_threads = True

    def __init__(self, store_port):
        super().__init__(("127.0.0.1", 0), Passage)
        self.store_port, self.is_open, self.refused = store_port, True, 0


class Passage(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.store_port)) as store:
            while True:
                source = select.select([self.request, store], [], [])[0][0]
                data = source.recv(1 << 16)
                if not data:
                    return
                if source is self.request and not self.server.is_open:
                    return self.refuse()
                (store if source is self.request else self.request).sendall(data)

    def refuse(self):
        self.server.refused += 1
        self.request.sendall(SLOW_DOWN)
        self.request.shutdown(socket.SHUT_WR)
        # Unread bytes would reset the connection before the client has the response.
        while self.request.recv(1 << 16):
            pass


class Outage(tiered.ThreeNodes):
    def __init__(self, cluster, directory, kcat, store, stack, seconds):
        self.gate, self.seconds = Gate(urllib.parse.urlsplit(store.options["endpoint"]).port), seconds
        threading.Thread(target=self.gate.serve_forever, daemon=True).start()
        stack.callback(self.gate.shutdown)
        gated = object_stores.Store(store.url, {**store.options, "endpoint": f"http://127.0.0.1:{self.gate.server_address[1]}"})
        super().__init__(cluster, directory, kcat, gated, 0)

    def checks(self):
        yield "segments leave the disks", self.begin
        yield f"producers go on through {self.seconds} s of 503, also after a restart", self.endure
        yield "the alert and the metric say so", self.tell
        yield "afterwards the segments leave the disks, and every record is there once", self.recover

    def begin(self):
        self.records.create(3, 1 << 20)
        self.records.write(6)
        self.records.await_tiered([0] * tiered.PARTITIONS)

    def endure(self):
        self.gate.is_open, end = False, time.monotonic() + self.seconds
        for step in range(STEPS):
            self.records.write(2)
            if step == STEPS // 2:
                self.cluster.nodes[2].end(signal.SIGKILL)
                self.cluster.nodes[2].start()
                self.await_in_sync()
            time.sleep(max(0, end - time.monotonic()) / (STEPS - step))
        lines = max(len(re.findall("WARN|ERROR", node.output())) for node in self.cluster.nodes.values())
        print(f"    {self.gate.refused} requests were refused; a node has logged at most {lines} warnings", flush=True)
        expect(self.gate.refused > 0 and lines < 50, "that is no outage, or too many lines")

    def tell(self):
        eventually(lambda: self.metric("kalda_tier_up") < 3 and self.metric("kalda_tier_copy_lag_bytes") > STEPS * 1e6, "the metrics")
        eventually(lambda: "TierFailing" in self.records.kalda("cluster", "health", "--json").stdout, "the alert")
        expect_contains(self.records.kalda("doctor").stdout, "cannot copy")

    def recover(self):
        self.gate.is_open = True
        self.records.await_tiered([count * 3 // 4 for count in self.records.counts])
        self.records.read()
