-- Statements that count the unclassified publish errors of outbox rows. They need migration 7.
-- Except in sweep, ?1 is a JSON array of sequence numbers.

-- Returns the sequence number and the count of each row that has a count.
-- name: read
SELECT k.seq, k.failures FROM outbox_messages_unclassified AS k WHERE {given};

-- Deletes obsolete counts. It runs after the rows were rejected and before add, when a valid count
-- is less than the row's rejections. The first rejection of a republished row, or of a row with a
-- reused number, therefore resets the count.
-- name: reset
DELETE FROM outbox_messages_unclassified AS k
WHERE {given} AND k.failures >= (SELECT m.rejections FROM outbox_messages AS m WHERE m.seq = k.seq);

-- Counts an unclassified error for each row.
-- name: add
INSERT INTO outbox_messages_unclassified (seq, failures) SELECT value, 1 FROM json_each(?1) WHERE true
ON CONFLICT (seq) DO UPDATE SET failures = failures + 1;

-- Returns one page of sequence numbers in order, and whether each outbox row is gone.
--
-- Arguments: ?1 the number after which the page starts, ?2 page size.
-- name: sweep
SELECT k.seq, {gone} FROM outbox_messages_unclassified AS k WHERE k.seq > ?1 ORDER BY k.seq LIMIT ?2;

-- Deletes those of the given counts whose rows are gone.
-- name: purge
DELETE FROM outbox_messages_unclassified AS k WHERE {given} AND {gone};

-- Selects the counts k that are listed in ?1.
-- part: given
{seq k} IN (SELECT value FROM json_each(?1))

-- Whether the row of the count k was deleted. With NOT EXISTS, the server might scan the outbox.
-- part: gone
((SELECT 1 FROM outbox_messages AS m WHERE m.seq = k.seq) IS NULL)
