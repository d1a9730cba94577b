# The generated code is checked in. After changing the schema or the queries, run this command in
# this directory:
#
#   go run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.31.1 generate
version: "2"
sql:
  - engine: sqlite
    schema: schema.sql
    queries: queries.sql
    gen:
      go: {package: queries, out: queries}
  - engine: postgresql
    schema: schema.sql
    queries: queries.sql
    gen:
      go: {package: pgxqueries, out: pgxqueries, sql_package: pgx/v5}
