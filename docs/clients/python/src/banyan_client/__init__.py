"""Python client for Banyan, an ETSI M2M service layer."""

from banyan_client.application import Application, Container
from banyan_client.connection import BanyanError
from banyan_client.group import Group, Result
from banyan_client.instance import Instance
from banyan_client.notification import Channel, Listener, Notification
from banyan_client.reading import Reading, Summary

__all__ = [
    "Application",
    "BanyanError",
    "Channel",
    "Container",
    "Group",
    "Instance",
    "Listener",
    "Notification",
    "Reading",
    "Result",
    "Summary",
]
