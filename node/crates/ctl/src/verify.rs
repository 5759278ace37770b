//! `banyan ctl verify`: reads a full backup or the archive of a continuous backup, and reports every damaged object.

use crate::{CtlError, output::Output, progress::Progress, table};
use banyan_backup::{
    Archive, ArchiveError, Backup, OpenError, Place,
    internal::{key_id, needed_keys},
};
use banyan_model::Timestamp;
use serde_json::json;

pub(crate) async fn run(place: Place, output: Output) -> Result<(), CtlError> {
    let failed = |error: ArchiveError| OpenError::Read { file: place.to_string(), source: error.into() };
    let Some(archive) = Archive::find(&place, None).await.map_err(failed)? else {
        return full_backup(place, output).await;
    };
    let mut progress = None;
    let advance = |remaining: usize| {
        progress
            .get_or_insert_with(|| {
                Progress::of_steps("verifying the archive".to_owned(), remaining as u64 + 1)
            })
            .advance(1);
    };
    let inspection = archive.verify(advance).await.map_err(failed)?;
    drop(progress);
    let spans: Vec<_> =
        inspection.spans.iter().map(|span| [span.start(), span.end()].map(ToString::to_string)).collect();
    let faults: Vec<String> = inspection.faults.iter().map(ToString::to_string).collect();
    let file = archive.place().to_string();
    let restorable: Vec<_> =
        spans.iter().map(|[from, until]| json!({ "from": from, "until": until })).collect();
    let keys = needed_keys(&archive).await.map_err(failed)?;
    let keys: Vec<_> =
        keys.iter().map(|key| vec![key_id(&key.kek), Timestamp(key.made_ms).to_string()]).collect();
    let needed: Vec<_> = keys.iter().map(|key| json!({ "id": key[0], "since": key[1] })).collect();
    output.print(
        json!({ "archive": file, "restorable": restorable, "keys": needed, "faults": faults }),
        || {
            let keys = if keys.is_empty() {
                String::new()
            } else {
                table::table(&["KEY-ENCRYPTION KEY", "NEEDED FROM"], keys.clone())
            };
            let spans =
                table::table(&["RESTORABLE FROM", "UNTIL"], spans.iter().map(|span| span.to_vec()).collect());
            let verdict = if faults.is_empty() {
                "No object is missing or damaged.".to_owned()
            } else {
                faults.join("\n")
            };
            format!("archive {file}\n\n{spans}{keys}\n{verdict}\n")
        },
    )?;
    let why = match (faults.len(), spans.last()) {
        (0, Some(_)) => return Ok(()),
        (0, None) => "no time can be restored yet; every node must ship to this location".to_owned(),
        (count, None) => format!("{count} objects are missing or damaged, and no time can be restored"),
        (count, Some([_, until])) => {
            format!("{count} objects are missing or damaged; the latest time that can be restored is {until}")
        }
    };
    Err(OpenError::Unreadable { file, why }.into())
}

async fn full_backup(place: Place, output: Output) -> Result<(), CtlError> {
    let backup = Backup::open(place).await?;
    let bytes = backup.manifest().parts.iter().map(|part| part.bytes).sum();
    let mut progress = Progress::of_bytes("verifying the backup".to_owned(), bytes);
    let faults = backup.faults_told(|read| progress.advance(read)).await;
    drop(progress);
    if faults.is_empty() {
        let table = || table::backup(backup.manifest()) + "\nThe backup is complete and intact.\n";
        return output.print(backup.manifest(), table);
    }
    let faults: Vec<String> = faults.iter().map(ToString::to_string).collect();
    output.print(serde_json::json!({ "faults": faults }), || {
        faults.iter().map(|fault| format!("{fault}\n")).collect()
    })?;
    Err(CtlError::Faults(faults.len()))
}
