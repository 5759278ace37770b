//! TR-069 devices exchange their vendor's common login for their own passwords.

use banyan_testkit::wait::eventually;
use cluster_tests::cwmp_box::{self, CwmpBox, SessionError};

use super::{LIMIT, TIMEOUT, config, ctl, tr069};
use crate::support::{beside, cluster};

#[test]
#[ignore = "gate"]
fn the_common_login_works_only_for_an_imported_serial_number_until_it_is_replaced() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let file = cluster.folder().join("boxes.csv");
        std::fs::write(&file, "name,serial,user,password\na,SN1,acme,common\nb,SN2,acme,common\n").unwrap();
        let import = format!("device import {} --protocol tr069 --enroll", file.display());
        assert_eq!(ctl(&cluster, &import).await["added"], 2);
        let factory_new = |serial: &str, password: &str| {
            let login = cwmp_box::Config {
                user: "acme".to_owned(),
                password: password.to_owned(),
                ..tr069(&cluster, 0, serial)
            };
            CwmpBox::new(login)
        };
        let is_rejected = async |device: CwmpBox| {
            matches!(device.session(["0 BOOTSTRAP"]).await, Err(SessionError::Refused(401)))
        };
        assert!(
            is_rejected(factory_new("SN3", "common")).await
                && is_rejected(factory_new("SN1", "guessed")).await
        );

        let enroll = async |serial: &str, name: &str| {
            let device = factory_new(serial, "common");
            device.session(["0 BOOTSTRAP"]).await.unwrap();
            assert_eq!(device.value("Device.ManagementServer.Username").unwrap(), name);
            device.session(["2 PERIODIC"]).await.unwrap();
            eventually(TIMEOUT, async || {
                is_rejected(factory_new(serial, "common")).await.then_some(()).ok_or("accepted")
            })
            .await;
            device.value("Device.ManagementServer.Password").unwrap()
        };
        let first = enroll("SN1", "a").await;
        assert_eq!(ctl(&cluster, &import).await["unchanged"], 2);
        assert!(is_rejected(factory_new("SN1", "common")).await);
        assert_ne!(enroll("SN2", "b").await, first);

        // After a factory reset, only the operator can let the device enroll again.
        assert_eq!(ctl(&cluster, &format!("{import} --rotate")).await["changed"], 2);
        assert_ne!(enroll("SN1", "a").await, first);
    });
}
