"""Tests the client against a real SCL."""

import queue
import threading
import time
from datetime import datetime, timedelta, timezone

import pytest

from banyan_client import Application, BanyanError, Listener

WITHIN_S = 30


def values(instances):
    return [instance.value for instance in instances]


def received(notifications, count):
    """Collects values from the next notifications until there are at least `count`."""
    found = []
    while len(found) < count:
        found += values(notifications().instances)
    return found


def test_an_application_registers_again_after_a_restart(scl_base):
    for _ in range(2):
        with Application(scl_base, "mètre 1") as application:
            application.register(["site/lannion"])
            container = application.create_container("énergie")
            container.push(1)
            container.subscribe(application.create_channel().contact)
    assert values(container.instances()) == [1, 1]
    application.deregister()


@pytest.mark.parametrize(
    "value", [230, 230.5, True, None, "230", "", "käse\0", {"volts": [230, 231.5], "phase": None}, b"\x00\xff", b""], ids=repr
)
def test_a_value_comes_back_as_it_was_pushed(application, value):
    container = application.create_container("power")
    path = container.push(value)
    latest = container.latest()
    assert (latest.value, type(latest.value), latest.path) == (value, type(value), path)


def test_values_of_other_senders_are_read_by_their_media_type(application):
    container = application.create_container("power")
    container.push(b"<t/>", "application/xml")
    container.push(b"231", "text/plain; charset=utf-8")
    container.push('{"a": 1}', "application/senml+json")
    container.push("{", "application/json")
    assert values(container.instances()) == [b"<t/>", "231", {"a": 1}, b"{"]


def test_new_values_are_followed(application):
    container = application.create_container("power")
    container.push("old")
    found = queue.Queue()

    def follow():
        for instance in container.follow():
            found.put(instance.value)
            if instance.value == "last":
                return

    follower = threading.Thread(target=follow, daemon=True)
    follower.start()
    # The stream starts with the first value stored after it has connected.
    while found.empty():
        container.push(0)
        time.sleep(0.05)
    container.push({"volts": 231})
    container.push("last")
    follower.join(WITHIN_S)
    assert [value for value in iter(found.get_nowait, "last") if value != 0] == [{"volts": 231}]


def test_a_range_excludes_its_bounds(application):
    container = application.create_container("power", maxNrOfInstances=4)
    for number in range(5):
        container.push(number)
        time.sleep(0.002)
    stored = container.instances()
    assert values(stored) == [1, 2, 3, 4]
    assert values(container.instances(after=stored[0].created, before=stored[3].created)) == [2, 3]
    assert values(container.instances(before=datetime.now() - timedelta(hours=1))) == []
    assert abs(stored[0].created - datetime.now(timezone.utc)) < timedelta(minutes=5)
    assert values(container.instances(metaDataOnly=True)) == [None] * 4


def test_an_error_has_status_and_reason(application):
    with pytest.raises(BanyanError) as error:
        application.container("none").latest()
    assert (error.value.status, error.value.status_code) == (404, "STATUS_NOT_FOUND")
    with pytest.raises(BanyanError) as error:
        application.create_container("power", maxNrOfInstances="many")
    assert (error.value.status, error.value.status_code) == (400, "STATUS_BAD_REQUEST")
    assert "maxNrOfInstances" in error.value.additional_info


def test_a_shared_container_is_found_and_read_but_not_written(scl_base, application):
    right = application.create_access_right("shared", ["reader"])
    container = application.create_container("power", [f"of/{application.name}"], accessRightID=right)
    container.push(230)
    with Application(scl_base, "reader") as reader:
        reader.register()
        [path] = reader.discover(f"of/{application.name}")
        assert path == container.path
        assert reader.discover(f"of/{application.name}", "more") == []
        assert reader.container(path).latest().value == 230
        with pytest.raises(BanyanError, match="STATUS_PERMISSION_DENIED"):
            reader.container(path).push(0)


def test_a_group_gets_a_value_and_each_member_has_a_result(scl_base, application):
    writers = application.create_access_right("writers", writers=["sender"])
    shared = [application.create_container(name, accessRightID=writers) for name in ("first", "second")]
    closed = application.create_container("closed")
    with Application(scl_base, "sender") as sender:
        sender.register()
        results = sender.create_group("all", [*shared, closed.path]).push({"valve": "open"})
        assert [(result.member, result.status_code) for result in results] == [
            (shared[0].path, "STATUS_CREATED"),
            (shared[1].path, "STATUS_CREATED"),
            (closed.path, "STATUS_NOT_FOUND"),
        ]
        assert [container.latest().path for container in shared] == [result.path for result in results[:2]]
        assert shared[0].latest().value == {"valve": "open"}
        # Permission to store values does not include permission to read them.
        with pytest.raises(BanyanError, match="STATUS_PERMISSION_DENIED"):
            sender.container(shared[0].path).latest()
        with pytest.raises(BanyanError, match=f"no member stored the value: {closed.path}: STATUS_NOT_FOUND"):
            sender.create_group("all", [closed]).push(1)
        assert sender.create_group("all", []).push(1) == []
        sender.deregister()


def test_a_listener_gets_each_instance_and_the_deletion(application):
    container = application.create_container("power")
    container.push("first")
    notifications, failures = queue.Queue(), [OSError("the disk is full")]

    def handle(notification):
        if failures:
            raise failures.pop()
        notifications.put(notification)

    def next_notification():
        return notifications.get(timeout=WITHIN_S)

    with Listener(handle) as listener:
        container.subscribe(listener.contact)
        assert received(next_notification, 1) == ["first"]
        for number in range(3):
            container.push(number)
        assert received(next_notification, 3) == [0, 1, 2]
        application.request("DELETE", container.path)
        assert next_notification().status_code == "STATUS_DELETED"


def test_a_subscription_moves_to_another_contact(application):
    container = application.create_container("power")
    before, after = queue.Queue(), queue.Queue()
    with Listener(before.put) as old, Listener(after.put) as new:
        path = container.subscribe(old.contact)
        assert container.subscribe(new.contact) == path
        container.push(1)
        assert received(lambda: after.get(timeout=WITHIN_S), 1) == [1]
        application.request("DELETE", container.path)
        while after.get(timeout=WITHIN_S).status_code != "STATUS_DELETED":
            pass


def test_a_channel_keeps_notifications_while_nobody_polls(scl_base, application):
    container = application.create_container("power")
    container.subscribe(application.create_channel().contact)
    container.push({"volts": 230})
    with Application(scl_base, application.name) as restarted:
        channel = restarted.create_channel()
        restarted.container("power").subscribe(channel.contact)
        restarted.container("power").push(231)
        assert received(iter(channel).__next__, 2) == [{"volts": 230}, 231]
