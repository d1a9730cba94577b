package main

import (
	"github.com/spf13/cobra"
)

// helpTopics returns the help on rules that several commands share.
func helpTopics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "settings", Short: "Flags, environment variables and connection strings", Long: settingsHelp},
		{Use: "filters", Short: "Empty and repeated filters", Long: filtersHelp},
		{Use: "changes", Short: "Confirmation, partial results and audit lines", Long: changesHelp},
		{Use: "output", Short: "Exit codes and JSON output", Long: outputHelp},
	}
}

const settingsHelp = `A flag overrides its environment variable, and the variable overrides the settings file.

An unset variable in a script results in an empty flag. If an empty or blank --dsn, --schema or table
name would override a setting or an earlier flag, these commands fail with exit code 2: cancel,
discard, erase, forget, purge, "migrate down", forward, and console without --read-only. Other
commands warn. An empty environment variable counts as unset.

Put the connection string in the variable or the file, because other users of the machine can see
command-line arguments. Errors and logs redact the connection string of a database server.

  - Variable references are not expanded. A setting that looks like one, such as "dsn:
    ${DATABASE_URL}", is rejected; set WATERMILL_INBOX_DSN in the shell instead. Any other $, as in
    a password, is a literal character.
  - Durations other than 0 need a unit, as in 500ms, 90s, 1h30m, 30d or "2 hours". The longest is
    36500d.
  - A settings, credentials or certificate file is limited to 4 MiB.

The settings file of --config is one YAML document, or JSON if its name ends in .json. Its keys are
flag names. An unknown or repeated key is rejected.

  dsn: postgres://app@db.example/shop
  routing-key: '{topic}'
  topics: [orders, billing.*]

  - topics and except-topics take a list, or the same text as the flag. A topic that contains a
    space needs a list, and quotes. A topic cannot contain a semicolon or a line break.
  - A value cannot contain a line break or an unprintable character. Put a Windows path in single
    quotes, because a backslash in double quotes starts an escape sequence.
  - The settings file and the credentials file are in UTF-8, or in UTF-16 with a byte order mark.

An argument with a carriage return or a byte order mark is rejected with exit code 2. A script or list
that was saved on Windows can add them. To select stored data that has these characters, use the
message's number or the console.

In a URL, percent-encode % and other special characters as %XX. In the MySQL driver's format, write
the password without encoding. A mysql:// URL accepts that driver's parameters.

On PostgreSQL, the program connects with pgx. It ignores pool settings such as pool_max_conns, and
lib/pq's binary_parameters. It requires TLS unless sslmode is set or every server is local. All
commands work through PgBouncer in transaction mode.

On SQLite, --dsn also accepts "file:app.db?...", and --schema is not supported. Only "migrate up"
creates a missing file.`

const filtersHelp = `A message must match every filter flag, such as --topic or --older-than. A command that changes
messages prints its filters on standard error. It omits the text of --payload-contains and --metadata.

Every command rejects a repeated filter with exit code 2. Only --consumer of stats, and --id of cancel
and reschedule, can be repeated. All their values apply.

An unset variable in a script results in an empty filter.

  - A command that changes messages rejects an empty filter with exit code 2, also beside other
    filters, numbers or --all. Except in search text and in --id of cancel and reschedule, a value of
    only white space counts as empty.
  - list, failures and find ignore an empty filter, and warn. "inbox list" rejects an empty --state.
  - Every command rejects an empty duration or search text.`

const changesHelp = `Commands with a --yes flag name the database and the schema, describe the change, and ask for
confirmation.

If a command does not apply to a message that you named, it reports that message's state.

retry, give-up, replay, requeue, republish and discard change only the messages that the prompt
counted. For example, "discard --all" does not delete a message that dies while the prompt is open.
If another process changes a message so that the command no longer applies to it, the command skips
and reports it. Without --failed, retry and give-up count the healthy messages separately before the
prompt.

Commands that select messages by number or filter change at most 1,000 per transaction. If such a
command is interrupted, the committed changes remain; run it again to change the rest.

If the tables have another schema version, or a table or privilege is missing, a command fails with
exit code 1, and "check" prints the remedy.

Each change of messages, pauses or the schema writes an audit line to standard error. "user" is the
operating system's user. If a bulk change stops early, "count" is the number of changes so far.

  audit: user="alice" action="outbox discard" target="2 5" count=1 time=2026-03-02T10:04:05Z`

const outputHelp = `The exit codes are:

  - 0: The command succeeded. This includes changing only some of the selected messages, and a
    filter that matches nothing.
  - 1: The command failed. This includes not finding the message, and changing none of the selected
    messages. The help of a command lists its other cases.
  - 2: The command line or a setting is invalid, or the change was not confirmed. Nothing was
    changed.

With --json, the result is one JSON object on standard output. forward, console and completion
ignore the flag. Prompts, notes and errors go to standard error. Optional fields are omitted when
empty, and some unknown times are null. Times are RFC 3339 in UTC. "seq" is the message number.
docs/reference/cli.md#json-fields lists the fields.

Text output replaces control characters in stored text, but JSON output preserves them. Only "show"
prints a payload, and only on request. Its flags --raw and --output cannot be combined with --json.

JSON state values and the fields of "stats" map to the message states as follows:

  - accepted: Pending, blocked, paused or scheduled, in the inbox.
  - pending (staged in "find"): Pending, blocked, paused, scheduled or retrying, in the outbox.
  - leased (running or publishing in "find"): Running.
  - waiting: Retrying and stored in the database, or received from a broker and stored because of an
    ordering key or a pause.
  - failing: Retrying, as recorded in the table of failed deliveries. The message itself may not be
    stored.
  - handled: Processed.
  - forwarded (published in "find"): Published.
  - canceled, dead: The states of the same name.
  - edited: The original version of an edited message.

In "inbox list" and "inbox show", waiting also covers replayed messages and messages whose retry is
running. "stats" counts these two kinds as waiting only if the message came from a broker.`
