"""A client program for RabbitMQ's quorum queues."""

import json
import os
import signal
import sys
from typing import Any, NoReturn

import pika  # type: ignore[import-not-found,import-untyped,unused-ignore]

Message = dict[str, Any]


def connect(hello: Message) -> Any:
    channel = pika.BlockingConnection(pika.URLParameters(f"amqp://{hello['node']}?heartbeat=0")).channel()
    if hello["settings"]["confirms"]:
        channel.confirm_delivery()
    return channel


def abandon(hello: Message, error: str) -> NoReturn:
    """Fails a dequeue that acknowledged nothing. Starting afresh closes the connection, which requeues any message."""
    signal.alarm(0)
    print(json.dumps({"type": "fail", "error": error}), flush=True)
    os.execv(sys.executable, [sys.executable, sys.argv[0], json.dumps(hello)])


def invoke(hello: Message, channel: Any, op: Message) -> Message:
    queue = f"q{op['key']}"
    if op["f"] == "enqueue":
        channel.basic_publish("", queue, json.dumps(op["value"]), pika.BasicProperties(delivery_mode=2), mandatory=True)
        return {"type": "ok"}
    # Each dequeue of unknown outcome would excuse one lost message, so give up before Tribunal does.
    signal.signal(signal.SIGALRM, lambda *_: abandon(hello, "no delivery in time"))
    signal.setitimer(signal.ITIMER_REAL, hello["timeout_ms"] / 2000)
    try:
        delivery, _, body = channel.basic_get(queue)
    except pika.exceptions.AMQPError as error:
        abandon(hello, repr(error))
    finally:
        signal.alarm(0)
    if delivery is None:
        return {"type": "ok", "value": None}
    channel.basic_ack(delivery.delivery_tag)  # If this is lost, the message is delivered again, which is allowed.
    return {"type": "ok", "value": json.loads(body)}


def main() -> None:
    if sys.argv[1:]:
        hello = json.loads(sys.argv[1])
    else:
        hello = json.loads(sys.stdin.readline())
        print(json.dumps({"hello": 1}), flush=True)
    channel = None
    declared = set()
    for line in sys.stdin:
        op = json.loads(line)
        outcome = "fail"
        try:
            channel = channel or connect(hello)
            if op["key"] not in declared:
                # By default a message is dropped after 20 deliveries.
                arguments = {"x-queue-type": "quorum", "x-delivery-limit": -1}
                channel.queue_declare(f"q{op['key']}", durable=True, arguments=arguments)
                declared.add(op["key"])
            outcome = "info"
            response = invoke(hello, channel, op)
        except (pika.exceptions.AMQPError, OSError) as error:
            channel = None
            response = {"type": outcome, "error": repr(error)}
        print(json.dumps(response), flush=True)


main()
