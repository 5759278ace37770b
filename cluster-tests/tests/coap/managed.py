"""Helpers that manage an LwM2M device as an application would."""

from aiocoap import Code
from cluster import ClusterTest
from device import Device

PARAMETER = "{urn:banyan:oma-dm}"


class DeviceTest(ClusterTest):
    def device(self, name):
        device = Device(self, name, self.edge.coap)
        self.assertEqual(device.register(), Code.CREATED)
        self.wait_for_temperature(name, 21.5)
        return device

    def show(self, name, original):
        """Maps an object of the device to a mgmtObj and returns the mgmtObj's path."""
        self.ask(201, "POST", f"/m2m/scls/{name}/mgmtObjs", {"mgmtObj": {"id": "object", "moID": "urn:oma:lwm2m", "originalMO": original}})
        return f"/m2m/scls/{name}/mgmtObjs/object"

    def execute(self, name, command, **arguments):
        """Executes a command and returns the path of the execInstance."""
        path = f"/m2m/scls/{name}/mgmtObjs/{command}"
        self.wait_for_text(path, "cmdType")
        body = {"execReqArgs": {"execReqArg": [{"name": key, "value": value} for key, value in arguments.items()]}}
        return self.location(202, f"{path}/execEnable", body)

    def wait_for_success(self, execution):
        self.wait_for_text(execution, "FINISHED")
        self.assertRegex(self.text_at(execution), r'"faultCode"[^}]*"0"')

    def wait_for_temperature(self, name, value, seconds=30):
        self.wait_for_text(f"/m2m/scls/{name}/containers/temperature/contentInstances/latest/content", str(value), seconds)
