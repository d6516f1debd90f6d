"""A consumer that reconnects loses messages despite QoS 1: paho-mqtt on a real Mosquitto broker.

By default, each connection begins a clean session, so the broker keeps nothing for a consumer that is away. `PersistentSession` asks the
broker to keep the subscription and to queue its messages.

    apt install mosquitto && pip install paho-mqtt
    killpoint explore examples/mosquitto_consumer.py:CleanSession --examples 20         # fails
    killpoint explore examples/mosquitto_consumer.py:PersistentSession --examples 20    # passes
"""

import time
from collections.abc import Callable
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

from paho.mqtt import client as mqtt

from killpoint import Client, Host, Scenario, Unknown, app, faults, operation, set_up, unique
from killpoint.properties import Durable

CONFIG = """\
listener 1883 0.0.0.0
allow_anonymous true
"""
READINGS = Path("readings.txt")

broker = app("mosquitto", args=["-c", "mosquitto.conf"], files={"mosquitto.conf": CONFIG}, process=True)


def store(_consumer: mqtt.Client, _data: None, message: mqtt.MQTTMessage) -> None:
    """Append a reading to the file. paho-mqtt acknowledges the message when this returns."""
    with READINGS.open("ab") as file:
        file.write(message.payload + b"\n")


def create_consumer(*, clean_session: bool) -> Callable[[Host], None]:
    def consume(host: Host) -> None:
        consumer = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, client_id=host.name, clean_session=clean_session)
        consumer.on_connect = lambda *_: consumer.subscribe("readings", qos=1)
        consumer.on_subscribe = lambda *_: READINGS.touch()
        consumer.on_message = store
        consumer.reconnect_delay_set(max_delay=1)
        consumer.connect_async("broker", keepalive=5)
        consumer.loop_start()
        HTTPServer(("", 8000), SimpleHTTPRequestHandler).serve_forever()

    return consume


def send(reading: int) -> None:
    """Publish a reading, and wait for the broker's acknowledgement."""
    sensor = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
    try:
        sensor.connect("broker")
    except OSError as error:
        raise Unknown("no broker") from error
    with sensor.socket():
        message = sensor.publish("readings", reading, qos=1)
        while message.rc == mqtt.MQTT_ERR_SUCCESS and sensor.loop() == mqtt.MQTT_ERR_SUCCESS:
            if message.is_published():
                sensor.disconnect()
                return
    raise Unknown("not acknowledged")


class CleanSession(Scenario):
    """Every reading that the broker acknowledges is stored, although the consumer is killed and its connection breaks."""

    hosts = {"consumer": create_consumer(clean_session=True)}
    outsiders = {"broker": broker}
    clients = 2
    tolerates = 1
    faults = faults.kills() | faults.packets()
    properties = [Durable("publish", "stored")]
    calm = 20  # the consumer needs up to two keep-alive periods to notice a dead connection

    @set_up(timeout=5)
    def wait_for_subscription(self, client: Client) -> None:
        while client.http.get(f"http://consumer:8000/{READINGS}", accept=404).is_error:
            time.sleep(0.5)

    @operation(reading=unique)
    def publish(self, _client: Client, reading: int) -> None:
        send(reading)

    @operation(final=True)
    def stored(self, client: Client) -> tuple[int, ...]:
        """List each reading once. QoS 1 may deliver a message twice."""
        lines = client.http.get(f"http://consumer:8000/{READINGS}").text.split()
        return tuple(sorted({int(line) for line in lines}))


class PersistentSession(CleanSession):
    """The same consumer, whose session outlasts its connections."""

    hosts = {"consumer": create_consumer(clean_session=False)}
