package storetest_test

import "fmt"

// resetScript returns SQL that restores the current Postgres schema to its state after the
// migration. TRUNCATE creates new files, so small tables are emptied with DELETE.
func (d database) resetScript() string {
	return fmt.Sprintf(`DO $$ DECLARE r record; BEGIN
	FOR r IN SELECT c.relname, c.relkind FROM pg_depend AS d JOIN pg_class AS c ON c.oid = d.objid
		WHERE d.refclassid = 'pg_namespace'::regclass AND d.refobjid = current_schema()::regnamespace AND d.classid = 'pg_class'::regclass
		AND c.relname <> '%s'
	LOOP
		EXECUTE format(CASE
			WHEN r.relname LIKE 'storetest%%' THEN 'DROP TABLE IF EXISTS %%I CASCADE'
			WHEN r.relkind = 'S' THEN 'ALTER SEQUENCE %%I RESTART'
			WHEN pg_relation_size(quote_ident(r.relname)) > 65536 THEN 'TRUNCATE %%I'
			ELSE 'DELETE FROM %%I' END, r.relname);
	END LOOP;
END $$`, d.dialect.Names().Version)
}
