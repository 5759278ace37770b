//! Password hashes in the files of other brokers. `mosquitto_passwd`, libxcrypt and Python's `hashlib` have computed them.

use std::collections::BTreeMap;

use serde_json::json;

use super::registry::protocol;
use super::{Account, Site};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HashFile {
    /// Mosquitto's `password_file`, with PBKDF2.
    Mosquitto,
    /// A table with Mosquitto's salted SHA-512 in the column `password`.
    PasswordColumn,
    /// A table with bcrypt in the column `password_hash`.
    HashColumn,
    /// The CSV file of EMQX, with salted SHA-256.
    EmqxCsv,
    /// The JSON file of EMQX, with PBKDF2.
    EmqxJson,
}

impl HashFile {
    pub(crate) const ALL: [HashFile; 5] = [
        HashFile::Mosquitto,
        HashFile::PasswordColumn,
        HashFile::HashColumn,
        HashFile::EmqxCsv,
        HashFile::EmqxJson,
    ];

    pub(crate) fn password(self) -> &'static str {
        match self {
            HashFile::Mosquitto => "pbkdf2-secret",
            HashFile::PasswordColumn => "sha512-secret",
            HashFile::HashColumn => "bcrypt-secret",
            HashFile::EmqxCsv => "suffix-secret",
            HashFile::EmqxJson => "json-secret",
        }
    }

    pub(crate) fn hash(self) -> &'static str {
        match self {
            HashFile::Mosquitto => {
                "$7$101$heDt4mzPicVvJk/C$0Y/nIdUsxTs1nbKIki7AqJJB26AHVyYZFVKJ8Tl5IbIIE4GzBK2gzW5WE/xpW94ChdeZZ96IobB0Aq8U\
                 /s08eQ=="
            }
            HashFile::PasswordColumn => {
                "$6$oCI93TmZHVXI/mHD$xDXUcCVhrLOMZv5OQesSkHk8vaNXtRjl869UNPIKS7Z1MTVEpKs7eyMRobmrmfXqdeXaui498ie5eaRSg9Ov\
                 yQ=="
            }
            HashFile::HashColumn => "$2b$04$W.WRYXwhKq4F4IEeYFW/FO3ZS1hOy1L6mH7GWk7uPBbR2wG9HFGkW",
            HashFile::EmqxCsv => "689dee23102f0aaa53c764aec2cffb3c1efd736bfcc7090cd1cf0015fd03c79e",
            HashFile::EmqxJson => "93332f07e62fa59299f286d6e3739b4fa817dbe980a6f5180c96c6e647f18a6d",
        }
    }

    /// Returns a file with these users, and the options with which it is imported.
    fn with_users(self, users: &[&str]) -> (String, &'static [&'static str]) {
        let hash = self.hash();
        let lines = |rest: String| users.iter().map(|user| format!("{user}{rest}\n")).collect::<String>();
        match self {
            HashFile::Mosquitto => (lines(format!(":{hash}")), &[]),
            HashFile::PasswordColumn => (format!("name,password\n{}", lines(format!(",{hash}"))), &[]),
            HashFile::HashColumn => (format!("name,password_hash\n{}", lines(format!(",{hash}"))), &[]),
            HashFile::EmqxCsv => {
                let lines = lines(format!(",{hash},9f3c1e7a,false"));
                (format!("user_id,password_hash,salt,is_superuser\n{lines}"), &["--hash", "sha256:suffix"])
            }
            HashFile::EmqxJson => {
                let entry = |user| json!({"user_id": user, "password_hash": hash, "salt": "5d2b8c41"});
                (
                    json!(Vec::from_iter(users.iter().map(entry))).to_string(),
                    &["--hash", "pbkdf2:sha256:4096"],
                )
            }
        }
    }
}

impl Site {
    /// Imports devices with the hashes of their passwords. Every application is imported as an MQTT client.
    pub(crate) async fn import_hashes(
        &self,
        devices: impl Iterator<Item = &(HashFile, Account)>,
    ) -> Result<(), String> {
        let mut files: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for (file, account) in devices {
            let protocol = if account.is_scl() { protocol(account) } else { "mqtt" };
            files.entry((*file, protocol)).or_default().push(account.name());
        }
        for ((file, protocol), users) in files {
            let (text, options) = file.with_users(&users);
            let path = self.write_file(&text);
            self.ctl(&[&["device", "import", &path, "--protocol", protocol], options].concat()).await?;
        }
        Ok(())
    }
}
