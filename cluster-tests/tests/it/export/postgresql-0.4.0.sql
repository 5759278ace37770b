-- Loads one window of `banyan export` into the table `readings`, in one transaction. Repeating a window changes nothing.
--
--   banyan export '#' --every 10s --position pg.position --run 'psql -X -q -f postgresql.sql'
\set ON_ERROR_STOP on
SET client_min_messages = warning;
SET client_encoding = 'UTF8';
BEGIN;

CREATE TABLE IF NOT EXISTS readings (
    container text,
    name      text,
    time      timestamptz,
    number    numeric,
    text      text,
    unit      text,
    arrived   timestamptz NOT NULL,
    PRIMARY KEY (container, name, time)
);

-- JSON never contains these two control characters, so each line is one value.
CREATE TEMPORARY TABLE lines (position bigserial, line text) ON COMMIT DROP;
\copy lines (line) FROM pstdin WITH (FORMAT csv, QUOTE E'\x01', DELIMITER E'\x02')

-- PostgreSQL cannot store the character U+0000, so it becomes U+FFFD.
CREATE TEMPORARY TABLE feed ON COMMIT DROP AS
SELECT position, container, coalesce(name, '') AS name, time, value, unit, arrived, event, until
FROM lines, jsonb_to_record(regexp_replace(line, '(?<!\\)((?:\\\\)*)\\u0000', '\1\\ufffd', 'g')::jsonb)
    AS (container text, name text, time timestamptz, value jsonb, unit text, arrived timestamptz, event text, until timestamptz);

INSERT INTO readings
SELECT DISTINCT ON (container, name, time)
    container, name, time,
    CASE jsonb_typeof(value) WHEN 'number' THEN value::numeric WHEN 'boolean' THEN value::boolean::integer END,
    CASE WHEN jsonb_typeof(value) <> 'number' THEN value #>> '{}' END,
    unit, arrived
FROM feed
WHERE event IS NULL
ORDER BY container, name, time, position DESC
ON CONFLICT (container, name, time) DO UPDATE
SET (number, text, unit, arrived) = (excluded.number, excluded.text, excluded.unit, excluded.arrived)
WHERE readings.arrived <= excluded.arrived;

DELETE FROM readings
USING feed
WHERE feed.event = 'deleted' AND readings.container = feed.container AND feed.name IN ('', readings.name)
    AND readings.time >= feed.time AND readings.time < feed.until AND readings.arrived < feed.arrived;

COMMIT;
