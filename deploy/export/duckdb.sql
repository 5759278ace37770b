-- Defines the view `readings` over the Parquet files of `banyan export`: each reading once, with corrections and deletions applied.
--
--   cd lake && duckdb -init duckdb.sql
CREATE OR REPLACE VIEW feed AS
SELECT * FROM read_parquet('*.parquet');

CREATE OR REPLACE VIEW readings AS
WITH newest AS (
    SELECT container, name, time, number, text, unit, arrived
    FROM feed
    WHERE event IS NULL
    -- A batch can have several values for one name and time, which all count.
    QUALIFY arrived = max(arrived) OVER (PARTITION BY container, name, time)
)
SELECT * FROM newest
WHERE NOT EXISTS (
    SELECT 1 FROM feed AS deletion
    WHERE deletion.event = 'deleted'
        AND deletion.container = newest.container
        AND (deletion.name IS NULL OR deletion.name = coalesce(newest.name, ''))
        AND newest.time >= deletion.time AND newest.time < deletion.until
        AND newest.arrived < deletion.arrived
);
