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

-- The readings whose container and name are too long for that primary key.
CREATE TABLE IF NOT EXISTS readings_oversized (
    container text NOT NULL,
    name      text,
    time      timestamptz,
    number    numeric,
    text      text,
    unit      text,
    arrived   timestamptz NOT NULL,
    container_sha256 bytea,
    PRIMARY KEY (container_sha256, name, time)
);

-- PostgreSQL compresses index entries, so only an attempt shows whether a long key fits.
CREATE TEMPORARY TABLE tried_keys (container text, name text, time timestamptz, UNIQUE (container, name, time)) ON COMMIT DROP;
CREATE OR REPLACE FUNCTION pg_temp.fits_index(text, text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO tried_keys VALUES ($1, $2, now());
    RETURN true;
EXCEPTION WHEN program_limit_exceeded THEN
    RETURN false;
END $$;

CREATE OR REPLACE FUNCTION pg_temp.numeric_or_null(text) RETURNS numeric LANGUAGE plpgsql AS $$
BEGIN
    RETURN $1::numeric;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;

-- JSON never contains these two control characters, so each line is one value.
CREATE TEMPORARY TABLE lines (position bigserial, line text) ON COMMIT DROP;
\copy lines (line) FROM pstdin WITH (FORMAT csv, QUOTE E'\x01', DELIMITER E'\x02')

-- PostgreSQL cannot store the character U+0000, so it becomes U+FFFD. Unlike jsonb, json accepts every number.
CREATE TEMPORARY TABLE feed ON COMMIT DROP AS
SELECT position, container, coalesce(name, '') AS name, time, value, unit, arrived, event, until,
    CASE json_typeof(value) WHEN 'number' THEN pg_temp.numeric_or_null(value::text) WHEN 'boolean' THEN value::text::boolean::integer END AS number
FROM lines, json_to_record(replace(replace(line, '\\', '\u005c'), '\u0000', '\ufffd')::json)
    AS (container text, name text, time timestamptz, value json, unit text, arrived timestamptz, event text, until timestamptz);

CREATE TEMPORARY TABLE newest ON COMMIT DROP AS
SELECT DISTINCT ON (container, name, time)
    container, name, time, number,
    CASE WHEN number IS NULL OR json_typeof(value) = 'boolean' THEN value #>> '{}' END AS text,
    unit, arrived
FROM feed
WHERE event IS NULL
ORDER BY container, name, time, position DESC;

CREATE TEMPORARY TABLE oversized_keys ON COMMIT DROP AS
SELECT container, name FROM newest WHERE octet_length(container) + octet_length(name) > 2000
GROUP BY container, name HAVING NOT pg_temp.fits_index(container, name);

INSERT INTO readings
SELECT * FROM newest
WHERE NOT EXISTS (SELECT FROM oversized_keys WHERE container = newest.container AND name = newest.name)
ON CONFLICT (container, name, time) DO UPDATE
SET (number, text, unit, arrived) = (excluded.number, excluded.text, excluded.unit, excluded.arrived)
WHERE readings.arrived <= excluded.arrived;

INSERT INTO readings_oversized
SELECT newest.*, sha256(convert_to(container, 'UTF8')) FROM newest JOIN oversized_keys USING (container, name)
ON CONFLICT (container_sha256, name, time) DO UPDATE
SET (number, text, unit, arrived) = (excluded.number, excluded.text, excluded.unit, excluded.arrived)
WHERE readings_oversized.arrived <= excluded.arrived;

SELECT :ROW_COUNT AS set_aside, :ROW_COUNT > 0 AS has_set_aside \gset
\if :has_set_aside
    \echo 'rows set aside in readings_oversized because their container and name are too long to index:' :set_aside
\endif

DELETE FROM readings
USING feed
WHERE feed.event = 'deleted' AND readings.container = feed.container AND feed.name IN ('', readings.name)
    AND readings.time >= feed.time AND readings.time < feed.until AND readings.arrived < feed.arrived;

DELETE FROM readings_oversized AS stored
USING feed
WHERE feed.event = 'deleted' AND stored.container_sha256 = sha256(convert_to(feed.container, 'UTF8')) AND feed.name IN ('', stored.name)
    AND stored.time >= feed.time AND stored.time < feed.until AND stored.arrived < feed.arrived;

COMMIT;
