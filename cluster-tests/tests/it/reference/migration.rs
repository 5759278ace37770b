//! A Mosquitto installation moves to the reference installation as docs/mqtt.md describes. Its clients run first against
//! Mosquitto and then against Banyan, and only the address differs.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use banyan_testkit::skip::has_program;
use banyan_testkit::wait::eventually;
use cluster_tests::fault::Signal;
use cluster_tests::process::Process;
use cluster_tests::reference::{Installation, Options, TIMEOUT};

use super::neighbors::LIMIT;
use crate::support::beside;

const ACL: &str = "user home\ntopic read tele/#\nuser site\ntopic readwrite #\npattern write tele/%u/#\n";

/// The files of the old installation. The commands for the certificates are those of Mosquitto's manual.
const SETUP: &str = "
openssl req -new -x509 -nodes -subj /CN=old-ca -keyout ca.key -out ca.pem
for name in server sensor revoked; do
    openssl req -new -nodes -subj /CN=$name -keyout $name.key -out $name.csr
    openssl x509 -req -in $name.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out $name.pem \
        $([ $name != server ] || echo -extfile server.ext)
done
openssl req -new -x509 -nodes -subj /CN=old-ca -keyout other-ca.key -out other-ca.pem
openssl x509 -req -in sensor.csr -CA other-ca.pem -CAkey other-ca.key -CAcreateserial -out forged.pem
printf '[ca]\\ndefault_ca=c\\n[c]\\ndatabase=index\\ncrlnumber=number\\ndefault_md=sha256\\ndefault_crl_days=1\\n' > ca.cnf
touch index
echo 01 > number
openssl ca -config ca.cnf -cert ca.pem -keyfile ca.key -revoke revoked.pem
openssl ca -config ca.cnf -cert ca.pem -keyfile ca.key -gencrl -out crl.pem
touch passwords
for user in home plug1 site; do mosquitto_passwd -b passwords $user secret-of-$user; done
mosquitto_passwd -H sha512 -b passwords plug2 secret-of-plug2
";

#[test]
#[ignore = "extended: gateways"]
fn a_mosquitto_installation_moves_without_changes_to_its_clients() {
    if !has_program("mosquitto", "mosquitto") || !has_program("mosquitto_pub", "mosquitto-clients") {
        return;
    }
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        let old = site.path("old");
        let (old_host, new_host) = (site.gateway.host.clone(), site.edges[0].host.clone());
        fs::create_dir(&old).unwrap();
        fs::write(old.join("server.ext"), format!("subjectAltName=IP:{old_host},IP:{new_host}")).unwrap();
        fs::write(old.join("acl"), ACL).unwrap();
        let output = Command::new("sh").args(["-ec", SETUP]).current_dir(&old).output().unwrap();
        assert!(output.status.success(), "{output:?}");

        let tls = "cafile ca.pem\ncertfile server.pem\nkeyfile server.key";
        let mosquitto = broker(
            &old,
            "old",
            &format!(
                "password_file passwords\nacl_file acl\nlistener 8883 {old_host}\n{tls}\nlistener 8884 {old_host}\n{tls}\n\
                 crlfile crl.pem\nrequire_certificate true\nuse_identity_as_username true"
            ),
        );
        run_clients(&old, &old_host, 8884).await;
        drop(mosquitto);

        let (passwords, certificates) = (old.join("passwords"), old.join("certificates.csv"));
        fs::write(&certificates, "name,certificate\nsensor,sensor\nrevoked,revoked\n").unwrap();
        let further = format!(
            "tls = {{ certificate = '{0}/server.pem', key = '{0}/server.key', client_ca = '{0}/ca.pem', \
             client_crl = '{0}/crl.pem', client_certificate_optional = ['listen_tls', 'mqtt.listen_tls'] }}\n\
             spaces = [{{ root = 'fleet', members = ['*'], acl_file = '{0}/acl' }}]",
            old.display()
        );
        let further: toml::Table = further.parse().unwrap();
        site.edges[0].edit_settings(|settings| {
            settings["tls"] = further["tls"].clone();
            let mqtt = settings["mqtt"].as_table_mut().unwrap();
            mqtt.insert("spaces".into(), further["spaces"].clone());
            mqtt.insert("certificate_decides".into(), true.into());
        });
        site.start_cluster().await;
        assert!(site.ctl(&format!("device import {}", passwords.display())).contains("4 added"));
        site.ctl(&format!("device import {} --protocol mqtt", certificates.display()));

        // Later releases of OpenSSL always create version 3.
        if String::from_utf8_lossy(&run(&old, "openssl x509 -in sensor.pem -text").stdout)
            .contains("Version: 1")
        {
            let sensor = format!(
                "mosquitto_pub -h {new_host} -p 8883 --cafile ca.pem --cert sensor.pem --key sensor.key"
            );
            assert!(!run(&old, &format!("{sensor} -q 1 -t tele/sensor/t -m early")).status.success());
            eventually(TIMEOUT, async || {
                site.edges[0].log().contains("X.509 version 1").then_some(()).ok_or("no log line")
            })
            .await;
        }
        site.edges[0]
            .edit_settings(|settings| drop(settings.insert("version_1_certificates".into(), true.into())));
        site.edges[0].restart(Signal::Terminate).await;
        run_clients(&old, &new_host, 8883).await;
    });
}

fn broker(directory: &Path, name: &str, settings: &str) -> Process {
    let file = format!("{name}.conf");
    fs::write(directory.join(&file), format!("user root\n{settings}\n")).expect("the file is writable");
    let mut command = Command::new("sh");
    command.args(["-c", &format!("cd {directory:?} && exec mosquitto -c {file}")]);
    Process::start(name, command, directory).expect("Mosquitto starts")
}

fn run(directory: &Path, line: &str) -> Output {
    let mut words = line.split(' ');
    Command::new(words.next().expect("a program"))
        .args(words)
        .current_dir(directory)
        .output()
        .expect("the program starts")
}

/// Runs the clients of the installation. Those with certificates use `certificate_port`.
async fn run_clients(directory: &Path, host: &str, certificate_port: u16) {
    let succeeds = |line: &str| run(directory, line).status.success();
    let client = |program: &str, port: u16| format!("{program} -h {host} -p {port} --cafile ca.pem -q 1");
    let home = format!("{} -u home -P secret-of-home -c -i home -t tele/# -v", client("mosquitto_sub", 8883));
    eventually(TIMEOUT, async || succeeds(&format!("{home} -E")).then_some(()).ok_or("no SUBACK")).await;

    let publish = client("mosquitto_pub", 8883);
    assert!(succeeds(&format!("{publish} -u plug1 -P secret-of-plug1 -t tele/plug2/t -m denied")));
    for plug in ["plug1", "plug2"] {
        assert!(succeeds(&format!("{publish} -u {plug} -P secret-of-{plug} -t tele/{plug}/t -m 1")));
    }
    let passwords = fs::read_to_string(directory.join("passwords")).expect("the file is readable");
    let hash = passwords.lines().find_map(|line| line.strip_prefix("plug1:")).expect("a line for plug1");
    for password in [hash, "secret-of-plug2"] {
        assert!(!succeeds(&format!("{publish} -u plug1 -P {password} -t tele/plug1/t -m wrong")));
    }

    let publish = client("mosquitto_pub", certificate_port);
    for version in ["1.2", "1.3"] {
        let sensor = format!("{publish} --tls-version tlsv{version} --cert sensor.pem --key sensor.key");
        assert!(succeeds(&format!("{sensor} -u placeholder -P placeholder -t tele/sensor/t -m {version}")));
    }
    assert!(!succeeds(&format!("{publish} --cert forged.pem --key sensor.key -t tele/sensor/t -m forged")));
    assert!(!succeeds(&format!(
        "{publish} --cert revoked.pem --key revoked.key -t tele/revoked/t -m revoked"
    )));

    let _bridge = broker(
        directory,
        "site",
        &format!(
            "listener 1884 {host}\nallow_anonymous true\nconnection up\naddress {host}:8883\nbridge_cafile ca.pem\n\
             remote_username site\nremote_password secret-of-site\ntopic tele/# out 1"
        ),
    );
    let local = format!("mosquitto_pub -h {host} -p 1884 -q 1 -r -t tele/site/t -m 1");
    eventually(TIMEOUT, async || succeeds(&local).then_some(()).ok_or("the bridge does not listen")).await;

    let received = String::from_utf8(run(directory, &format!("{home} -C 5 -W 60")).stdout).expect("UTF-8");
    let mut received: Vec<&str> = received.lines().collect();
    received.sort_unstable();
    assert_eq!(
        received,
        ["tele/plug1/t 1", "tele/plug2/t 1", "tele/sensor/t 1.2", "tele/sensor/t 1.3", "tele/site/t 1"]
    );
}
