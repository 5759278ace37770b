//! Building blocks of the cluster tests and the load generator. Not used by the product.
//!
//! All tests are black-box tests: real processes, real files, HTTP from outside. A test starts a [`cluster::Cluster`],
//! sends ETSI requests with a [`device::Device`], injects faults through [`fault`], and checks with the [`oracle`] and
//! the [`invariant`]s whether the guarantees of the architecture still hold.

pub mod archive;
pub mod binaries;
pub mod body;
pub mod bucket;
pub mod catch_up;
pub mod certificates;
pub mod chaos;
pub mod cluster;
pub mod coap;
pub mod collector;
pub mod cwmp_box;
pub mod device;
pub mod disk;
pub mod dtls;
pub mod fake;
pub mod fault;
pub mod file_server;
pub mod influxdb;
pub mod invariant;
pub mod lan;
pub mod metrics;
pub mod mqtt;
pub mod network;
pub mod onem2m;
pub mod oracle;
pub mod power_cut;
pub mod process;
pub mod reference;
pub mod repeat;
pub mod s3;
pub mod small_disk;
pub mod sse;
pub mod subscriber;
pub mod wide;
pub mod year;

pub use banyan_testkit::http;
