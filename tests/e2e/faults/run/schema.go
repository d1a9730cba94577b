package main

import (
	"context"
	"database/sql"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// postgresSchema creates the application's tables. An order is identified by its key and number. Each attempt to place
// it has a new ID, which distinguishes the effects of rolled-back attempts. The effects table has no unique
// constraint, so duplicates are visible. While disk.is_full is set, writes fail with a disk-full error.
const postgresSchema = `
CREATE TABLE orders (
	key text NOT NULL, n int NOT NULL, id text NOT NULL UNIQUE,
	process text NOT NULL, at timestamptz NOT NULL DEFAULT clock_timestamp(), PRIMARY KEY (key, n)
);
CREATE TABLE effects (
	seq bigserial, consumer text NOT NULL, id text NOT NULL,
	process text NOT NULL, at timestamptz NOT NULL DEFAULT clock_timestamp()
);
CREATE TABLE payments (id text PRIMARY KEY, consumer text NOT NULL, kind text NOT NULL);
CREATE TABLE payment_events (seq bigserial, id text NOT NULL, event text NOT NULL, at timestamptz NOT NULL DEFAULT clock_timestamp());
CREATE INDEX ON payment_events (id);
CREATE TABLE disk (is_full bool NOT NULL);
INSERT INTO disk VALUES (false);
CREATE FUNCTION write_to_disk() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	IF (SELECT is_full FROM disk) THEN
		RAISE 'could not extend file: No space left on device' USING ERRCODE = 'disk_full';
	END IF;
	RETURN NULL;
END $$;
CREATE TRIGGER disk BEFORE INSERT ON orders EXECUTE FUNCTION write_to_disk();
CREATE TRIGGER disk BEFORE INSERT ON effects EXECUTE FUNCTION write_to_disk();
CREATE TRIGGER disk BEFORE INSERT ON inbox_messages EXECUTE FUNCTION write_to_disk();
CREATE TRIGGER disk BEFORE INSERT OR UPDATE ON inbox_stored EXECUTE FUNCTION write_to_disk();
CREATE TRIGGER disk BEFORE INSERT OR UPDATE ON outbox_messages EXECUTE FUNCTION write_to_disk();
`

// mysqlSchema is postgresSchema for MariaDB, whose triggers are row-level and cover one statement type each.
var mysqlSchema = append([]string{
	`CREATE TABLE orders (
		"key" varchar(100) NOT NULL, n int NOT NULL, id varchar(200) NOT NULL,
		process varchar(100) NOT NULL, at datetime(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)), PRIMARY KEY ("key", n), KEY (id)
	) COLLATE utf8mb4_bin`,
	`CREATE TABLE effects (
		seq bigint AUTO_INCREMENT PRIMARY KEY, consumer varchar(100) NOT NULL, id varchar(200) NOT NULL,
		process varchar(100) NOT NULL, at datetime(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)), KEY (id)
	) COLLATE utf8mb4_bin`,
	`CREATE TABLE payments (id varchar(200) PRIMARY KEY, consumer varchar(100) NOT NULL, kind varchar(100) NOT NULL) COLLATE utf8mb4_bin`,
	`CREATE TABLE payment_events (
		seq bigint AUTO_INCREMENT PRIMARY KEY, id varchar(200) NOT NULL, event varchar(100) NOT NULL,
		at datetime(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)), KEY (id)
	) COLLATE utf8mb4_bin`,
	`CREATE TABLE disk (is_full bool NOT NULL)`,
	`INSERT INTO disk VALUES (false)`,
}, mysqlTriggers()...)

func mysqlTriggers() (triggers []string) {
	for _, on := range []string{
		"INSERT ON orders", "INSERT ON effects", "INSERT ON inbox_messages", "INSERT ON inbox_stored", "UPDATE ON inbox_stored",
		"INSERT ON outbox_messages", "UPDATE ON outbox_messages",
	} {
		triggers = append(triggers, `CREATE TRIGGER `+strings.ReplaceAll(on, " ", "_")+` BEFORE `+on+` FOR EACH ROW BEGIN
			IF (SELECT is_full FROM disk) THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114, MESSAGE_TEXT = 'The table is full'; END IF;
		END`)
	}

	return triggers
}

func createTables(ctx context.Context, db *sql.DB, e engine) error {
	if err := migrate.Up(ctx, db, e.dialect); err != nil {
		return err
	}

	for _, statement := range e.schema {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return err
		}
	}

	return nil
}
