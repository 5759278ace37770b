//! Device settings, and the parameters that every device has.

use super::data_model::{DataModel, Kind, Parameter};
use super::quirks::Quirks;
use super::{MANUFACTURER, OUI, PRODUCT_CLASS};

/// Factory settings of a device.
#[derive(Clone, Debug)]
pub struct Config {
    /// `host:port` at which the edge listens for devices.
    pub edge: String,
    /// Root of the data model: `Device.` or `InternetGatewayDevice.`.
    pub root: &'static str,
    /// Serial number; it may be empty.
    pub serial: String,
    /// User name with which the device authenticates to the edge.
    pub user: String,
    /// Password with which the device authenticates to the edge.
    pub password: String,
    /// Version of the firmware.
    pub firmware: String,
    /// Additional parameters by their full names, or overrides for the built-in ones. `{i}` in a name defines a table.
    pub parameters: Vec<(String, Parameter)>,
    /// The device's deviations from the standard.
    pub habits: Quirks,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            edge: String::new(),
            root: "Device.",
            serial: "S1".to_owned(),
            user: "box".to_owned(),
            password: "open sesame".to_owned(),
            firmware: "1.0".to_owned(),
            parameters: Vec::new(),
            habits: Quirks::default(),
        }
    }
}

impl Config {
    /// Returns the data model of a new device.
    pub(super) fn data_model(&self) -> DataModel {
        let read_only = |name, value| (name, Parameter::read_only(Kind::Text, value));
        let writable = |name, value| (name, Parameter::writable(Kind::Text, value));
        let url = format!("http://{}/", self.edge);
        let parameters = [
            read_only("DeviceInfo.Manufacturer", MANUFACTURER),
            read_only("DeviceInfo.ManufacturerOUI", OUI),
            read_only("DeviceInfo.ModelName", "M5"),
            read_only("DeviceInfo.ProductClass", PRODUCT_CLASS),
            read_only("DeviceInfo.SerialNumber", &self.serial),
            read_only("DeviceInfo.HardwareVersion", "A"),
            read_only("DeviceInfo.SoftwareVersion", &self.firmware),
            writable("DeviceInfo.ProvisioningCode", ""),
            ("DeviceInfo.MemoryStatus.Total", Parameter::read_only(Kind::UnsignedInt, "65536")),
            ("DeviceInfo.MemoryStatus.Free", Parameter::read_only(Kind::UnsignedInt, "32768")),
            writable("ManagementServer.URL", &url),
            writable("ManagementServer.Username", &self.user),
            writable("ManagementServer.Password", &self.password),
            ("ManagementServer.PeriodicInformEnable", Parameter::writable(Kind::Boolean, "1")),
            ("ManagementServer.PeriodicInformInterval", Parameter::writable(Kind::UnsignedInt, "3600")),
            (
                "ManagementServer.PeriodicInformTime",
                Parameter::writable(Kind::DateTime, "0001-01-01T00:00:00Z"),
            ),
            read_only("ManagementServer.ParameterKey", ""),
            read_only("ManagementServer.ConnectionRequestURL", ""),
            writable("ManagementServer.ConnectionRequestUsername", ""),
            writable("ManagementServer.ConnectionRequestPassword", ""),
            ("NAT.PortMapping.{i}.Enable", Parameter::writable(Kind::Boolean, "0")),
            ("NAT.PortMapping.{i}.ExternalPort", Parameter::writable(Kind::UnsignedInt, "0")),
            read_only("SoftwareModules.DeploymentUnit.{i}.UUID", ""),
            read_only("SoftwareModules.DeploymentUnit.{i}.URL", ""),
            read_only("SoftwareModules.DeploymentUnit.{i}.Version", ""),
        ];
        let parameters = parameters.into_iter().map(|(name, value)| (format!("{}{name}", self.root), value));
        parameters.chain(self.parameters.iter().cloned()).collect()
    }
}
