objectStore: {secret: bucket, region: eu-central-1, endpoint: "http://store.example.net:9000"}
restore: {place: "s3://backups/scl-log", until: "2026-12-01T09:41:00Z"}
backup: {log: "s3://backups/scl-log"}
