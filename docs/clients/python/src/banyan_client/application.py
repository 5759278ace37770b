"""Applications and their containers. Resource attributes use the standard's names, such as maxNrOfInstances."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any, overload
from urllib.parse import quote
from uuid import uuid4

from banyan_client.batch import batches, body, only_batch, pushed_records, store
from banyan_client.connection import BanyanError, Connection
from banyan_client.group import Group
from banyan_client.instance import Instance, decode, encode
from banyan_client.notification import Channel
from banyan_client.query import Selection, parameters, rows
from banyan_client.reading import Reading, Summary
from banyan_client.stream import arrivals

if TYPE_CHECKING:
    import pandas
    from typing_extensions import Unpack


class Application(Connection):
    """An application at an SCL. Leaving a `with` block closes its connections but keeps the registration."""

    def create(self, collection: str, kind: str, attributes: dict[str, Any]) -> bool:
        """Creates a resource named in `attributes`. If it already exists, leaves it unchanged and returns False."""
        try:
            # A retry is safe, because the resource has a fixed name.
            self.request("POST", collection, {kind: attributes}, repeatable=True)
        except BanyanError as error:
            if error.status != 409:
                raise
            return False
        return True

    def register(self, search_strings: Iterable[str] = (), **attributes: Any) -> None:
        """Registers the application. Does nothing if it is already registered, for example after a restart."""
        attributes |= {"appId": self.name, "searchStrings": {"searchString": list(search_strings)}}
        self.create(f"{self.scl_base}/applications", "application", attributes)

    def deregister(self) -> None:
        """Deletes the registration, including all child resources."""
        self.request("DELETE", self.path)

    def container(self, path: str) -> Container:
        """Returns an existing container. Pass a name for this application's containers, or a path for any other."""
        return Container(self, path if path.startswith("/") else f"{self.path}/containers/{quote(path, safe='')}")

    def create_container(self, name: str, search_strings: Iterable[str] = (), **attributes: Any) -> Container:
        """Creates a container, or returns the existing one unchanged."""
        attributes |= {"id": name, "searchStrings": {"searchString": list(search_strings)}}
        self.create(f"{self.path}/containers", "container", attributes)
        return self.container(name)

    def create_access_right(self, name: str, readers: Iterable[str] = (), writers: Iterable[str] = ()) -> str:
        """Creates an accessRight that lets `readers` read and `writers` store values. Both may also discover.

        Returns the accessRightID to set on the resources that you want to share.
        """
        owner = {"id": "owner", "permissionFlags": {"flag": ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"]}}
        owner["permissionHolders"] = {"holderRefs": {"holderRef": [self.path]}}
        permissions = [owner]
        for kind, applications, flag in [("readers", list(readers), "READ"), ("writers", list(writers), "CREATE")]:
            if applications:
                holders = {"applicationIDs": {"applicationID": applications}}
                permissions.append({"id": kind, "permissionFlags": {"flag": [flag, "DISCOVER"]}, "permissionHolders": holders})
        attributes = {"id": name, "permissions": {"permission": permissions}, "selfPermissions": {"permission": [owner]}}
        self.create(f"{self.path}/accessRights", "accessRight", attributes)
        return f"{self.path}/accessRights/{quote(name, safe='')}"

    def create_group(self, name: str, members: Iterable[Container | str]) -> Group:
        """Creates a group of containers, given as objects or as for `container`. Replaces an existing group's members."""
        paths = [(self.container(member) if isinstance(member, str) else member).path for member in members]
        path = f"{self.path}/groups/{quote(name, safe='')}"
        attributes = {"members": {"reference": paths}}
        if not self.create(f"{self.path}/groups", "group", {"id": name, "memberType": "CONTAINER"} | attributes):
            self.request("PUT", path, {"group": attributes})
        return Group(self, path)

    def discover(self, *search_strings: str, below: str | None = None, **criteria: Any) -> list[str]:
        """Returns the paths of up to 1,000 resources that have all of these searchStrings."""
        query = criteria | {"searchString": search_strings, "searchPrefix": below}
        paths: list[str] = self.request("GET", f"{self.scl_base}/discovery", query=query)["discovery"]["discoveryURI"]["reference"]
        return paths

    def create_channel(self, name: str = "notifications") -> Channel:
        """Creates a channel that stores notifications until they are polled, or returns the existing one."""
        self.create(f"{self.path}/notificationChannels", "notificationChannel", {"id": name, "channelType": "LONG_POLLING"})
        found = self.request("GET", f"{self.path}/notificationChannels/{quote(name, safe='')}")
        return Channel(self, found["notificationChannel"])

    def subscribe(self, path: str, contact: str, name: str = "", **attributes: Any) -> str:
        """Subscribes a listener's or channel's contact to changes of a resource. Returns the subscription's path.

        `name` defaults to the application's name. An existing subscription with that name is replaced only if its
        contact differs.
        """
        name = name or re.sub(r"[^\w.-]", "_", self.name)
        subscription = f"{path}/subscriptions/{quote(name, safe='')}"
        attributes |= {"id": name, "contact": contact}
        if self.create(f"{path}/subscriptions", "subscription", attributes):
            return subscription
        if self.request("GET", subscription)["subscription"]["contact"] != contact:
            self.request("DELETE", subscription)
            self.create(f"{path}/subscriptions", "subscription", attributes)
        return subscription


class Container:
    """A container that belongs to this application, or that another application shares with it."""

    def __init__(self, application: Application, path: str) -> None:
        self._application = application
        self.path = path

    def push(
        self, value: Any, content_type: str = "", *, time: datetime | None = None, name: str | None = None, unit: str | None = None
    ) -> str:
        """Stores bytes, text, or any JSON-serializable value. Returns the path of the instance.

        With `time`, `name` or `unit`, the value is a reading: a number, bool or str, or a dict that maps names to such
        values. `time` is the time of measurement. It needs a time zone, and defaults to the time of arrival.
        """
        if time is not None or name is not None or unit is not None:
            if content_type:
                raise ValueError("a reading has no content_type; omit either content_type, or time, name and unit")
            batch = only_batch(pushed_records(value, time, name, unit))
            if time is not None:
                return store(self._application, f"{self.path}/readings", batch)
            # Without a time, only the name of the instance makes a retry safe.
            value, content_type = body(batch).decode(), "application/json"
        instance = uuid4().hex
        attributes = {"id": instance, "content": encode(value, content_type)}
        self._application.create(f"{self.path}/contentInstances", "contentInstance", attributes)
        return f"{self.path}/contentInstances/{instance}"

    def push_frame(self, frame: pandas.DataFrame, *, zone: str | None = None, units: Mapping[str, str] | None = None) -> int:
        """Stores a DataFrame of any size, and returns the number of readings. Repeating the call is safe.

        The times are a DatetimeIndex or the column `time`, and `zone` is their time zone if they have none. The other
        columns are either `value` with an optional `name` and `unit`, or one column per name, whose units are in `units`.
        """
        from banyan_client import frame_input

        count = 0
        for batch in batches(frame_input.records(frame, zone, units or {})):
            store(self._application, f"{self.path}/readings", batch)
            count += len(batch)
        return count

    @overload
    def readings(self, *, every: None = None, **selection: Unpack[Selection]) -> Iterator[Reading]: ...

    @overload
    def readings(self, *, every: str, columns: str | Iterable[str] = (), **selection: Unpack[Selection]) -> Iterator[Summary]: ...

    def readings(
        self, *, every: str | None = None, columns: str | Iterable[str] = (), **selection: Unpack[Selection]
    ) -> Iterator[Reading | Summary]:
        """Yields readings as they are received, oldest first. With `every`, such as "1h", yields summaries instead.

        `since` (inclusive) and `until` (exclusive) select a period, `name` one or more names, and `newest` that many
        of the newest rows, newest first. `zone` is the time zone of days, weeks and months. `columns` adds "first",
        "sum", "consumption" or "increase" to summaries. If the response is incomplete, the iterator raises a BanyanError.
        """
        return rows(self._application, f"{self.path}/readings", parameters(selection, every, columns))

    def frame(
        self, *, wide: bool = False, every: str | None = None, columns: str | Iterable[str] = (), **selection: Unpack[Selection]
    ) -> pandas.DataFrame:
        """Returns the result of `readings` as a DataFrame, with times in `zone` or else in UTC.

        The DataFrame has one row per reading or summary. With `wide`, it has a DatetimeIndex and one column per name.
        """
        from banyan_client import frame_output

        query = parameters(selection, every, columns)
        return frame_output.frame(list(rows(self._application, f"{self.path}/readings", query)), query, wide)

    def latest(self) -> Instance:
        """Returns the newest instance. Raises a BanyanError with status 404 if there is none."""
        return decode(self._application.request("GET", f"{self.path}/contentInstances/latest")["contentInstance"])

    def instances(self, after: datetime | None = None, before: datetime | None = None, **criteria: Any) -> list[Instance]:
        """Returns the instances created between two points in time, oldest first."""
        query = criteria | {"createdAfter": _utc(after), "createdBefore": _utc(before)}
        found = self._application.request("GET", f"{self.path}/contentInstances", query=query)
        return [decode(instance) for instance in found["contentInstances"]["contentInstanceCollection"]["contentInstance"]]

    def follow(self, newest: int = 0) -> Iterator[Instance]:
        """Yields the last `newest` instances, then each new instance as it arrives, until you leave the loop.

        Reconnects after a connection failure, without missing an instance.
        """
        return map(decode, arrivals(self._application, f"{self.path}/contentInstances", newest))

    def subscribe(self, contact: str, name: str = "", **attributes: Any) -> str:
        """Subscribes a listener's or channel's contact to new instances. Up to 100 existing ones are sent first."""
        return self._application.subscribe(f"{self.path}/contentInstances", contact, name, **attributes)


def _utc(time: datetime | None) -> str | None:
    return None if time is None else time.astimezone(timezone.utc).isoformat()
