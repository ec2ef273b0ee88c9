"""Which checks a broker cannot run, and which are repeated because their client gave up when a node was killed."""
import re

from fixtures.broker import BrokerFailed
from fixtures.cache import Unprepared
from fixtures.check import Failed


def left_out(check, broker):
    """Why the check cannot run with this broker, or None."""
    if check.needs_directory and broker.nodes > 1:
        return "it reads one node's directory, but the leader has the records"
    if check.needs_restart and broker.nodes > 1:
        return "it starts and stops its own broker"
    if check.needs_binary and broker.binary is None:
        return "it starts Kalda, but the broker is another one"
    if check.needs_one_node and broker.nodes > 1:
        return check.needs_one_node
    if check.needs_peace and broker.is_killed:
        return check.needs_peace
    if check.needs_directory and broker.log_dir is None:
        return "the broker's directory is not known"
    if check.needs_restart and broker.another is None:
        return "how to start the broker is not known"
    return None


# A client that fails because its node died is started again with a new topic, as its user would do.
# Wrong data always fails the check.
TRIES_WHILE_KILLED = 3
GAVE_UP = re.compile(
    r"connection refused|ECONNREFUSED|connection reset|ECONNRESET|broken pipe|closed connection|\bEOF\b|deadline exceeded|i/o timeout"
    # kafka-go 0.4.25 returns this or panics without a connection to the controller.
    r"|Broker Not Available|interface {} is \*(errors.errorString|net.OpError)"
    # A node that has just restarted, or has a new role, may not know the topic yet.
    r"|Unknown ?Topic ?Or ?Partition"
    # A member cannot commit if it closes while its coordinator is down.
    r"|Coordinator unknown and consumer is closing"
    # By default sarama retries three times within 0.3 s, which is less than an election may take.
    r"|Failed to deliver \d+ messages.*(leadership election|not the leader)"
    # Sarama reports this if it has closed the connection to the dead node while a commit still uses it.
    r"|kafka: broker not connected"
    # pykafka raises the error of a heartbeat from the next call of the consumer.
    r"|SocketDisconnectedError"
    # The admin client of kafka-python 3 does not repeat a request whose connection ends.
    r"|KafkaConnectionError: socket disconnected"
    # no-kafka gives up during an election too.
    r"|KafkaError: NotLeaderForPartition"
    # A producer that is not idempotent may write duplicates when it retries.
    r"|delivery \d+ has offset|message \d+ was acknowledged at|record \d+ repeats|lag after the last message is [1-9]"
    # A member that closes while its coordinator is down stays in the group until its session ends.
    r"|is not empty\.|the group is Stable"
    # kafka-python 2.0.2 uses a closed socket if the node dies while the client probes its version:
    # https://github.com/dpkp/kafka-python/blob/2.0.2/kafka/conn.py#L1251-L1254
    r"|ValueError: Invalid file object: None"
    # Java's admin client lists transactions on all brokers and fails if one is down.
    r"|Unexpected key set: \[BrokerKey",
    re.IGNORECASE,
)


def outcome(check, rig):
    """The problem to print below the line of a failed check, or None."""
    tries = TRIES_WHILE_KILLED if rig.broker.is_killed else 1
    for left in reversed(range(tries)):
        try:
            check.work(rig)
            return None
        except (Failed, Unprepared, BrokerFailed) as problem:
            if left == 0 or not GAVE_UP.search(str(problem)):
                return str(problem) or "no output"
            print(f"again  {check.line()}  ({str(problem).strip().splitlines()[-1][:120]})", flush=True)
