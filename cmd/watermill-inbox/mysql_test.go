package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestAddressesOfMySQL(t *testing.T) {
	for dsn, want := range map[string]string{
		"mysql://app:s%40fe@db.example/shop":                         "app:s@fe@tcp(db.example:3306)/shop?timeout=10s",
		"MariaDB://app@[::1]:3307/shop?timeout=1s&tls=true":          "app@tcp([::1]:3307)/shop?timeout=1s&tls=true",
		"app:s@fe@tcp(db.example:3306)/shop?charset=utf8mb4":         "app:s@fe@tcp(db.example:3306)/shop?charset=utf8mb4&timeout=10s",
		"app@unix(/run/mysqld/mysqld.sock)/shop":                     "app@unix(/run/mysqld/mysqld.sock)/shop?timeout=10s",
		"app:hun/t?r@tcp4(db.example:3306)/shop?loc=Europe%2FBerlin": "app:hun/t?r@tcp4(db.example:3306)/shop?loc=Europe%2FBerlin&timeout=10s",
		"app:p://w@/shop":             "app:p://w@tcp(127.0.0.1:3306)/shop?timeout=10s", // defaults to the local server
		"app@tcp/shop":                "app@tcp(127.0.0.1:3306)/shop?timeout=10s",
		"@tcp4(db.example:3306)/shop": "tcp4(db.example:3306)/shop?timeout=10s",
		"mysql://app:hun%2Ft%3Fr@db.example/shop/?loc=Europe/Berlin&time_zone='%2B02:00'": "app:hun/t?r@tcp(db.example:3306)/shop?loc=Europe%2FBerlin&timeout=10s&time_zone=%27%2B02%3A00%27",
		"mysql://db.example/shop?charset=utf8mb4,utf8&parseTime=True":                     "tcp(db.example:3306)/shop?charset=utf8mb4,utf8&parseTime=true&timeout=10s",
		"tcp(127.0.0.1)/shop?innodb_lock_wait_timeout=2&timeout=1s":                       "tcp(127.0.0.1:3306)/shop?timeout=1s&innodb_lock_wait_timeout=2",
	} {
		a, err := database.ParseAddress(&cli.App{DSN: dsn})
		require.NoError(t, err, dsn)
		require.Equal(t, dialect.MySQL.Name, a.Dialect.Name)
		require.Equal(t, want, a.DSN)
	}

	for dsn, fault := range map[string]string{
		"mysql://app:hunter2@db.example":                                  "has no database name",
		"app:hunter2@tcp(db.example)/":                                    "has no database name",
		"mysql://app:hunter2%@db.example/shop":                            "%XX",
		"mysql://app:hunter2@tcp(db.example:3306)/shop":                   "mixes a URL with the Go driver's format",
		"app:hunter2@tcp(db.example/shop":                                 "<user>:<password>@tcp(<host>:<port>)/<database>",
		"app:hunter2@tcp(db.example)/shop?loc=Asia/Tokyo":                 "%2F for a slash",
		"app:hunter2@cloudsql(shop:eu:db)/shop":                           "use tcp(<host>:<port>)",
		"mysql://app:hunter2@db.example/shop?a=%":                         "an invalid parameter a:",
		"mysql://app:hunter2@db.example/shop?tls=true&loc=Europe/Nowhere": "an invalid parameter loc: unknown time zone Europe/Nowhere",
	} {
		app := &cli.App{DSN: dsn}
		app.Secrets.Add(dsn)
		_, err := database.ParseAddress(app)
		require.ErrorIs(t, err, cli.ErrUsage, dsn)
		require.Contains(t, app.Secrets.Redact(err.Error()), fault)
		require.NotContains(t, err.Error(), "hunter2")
	}

	for _, file := range []string{"/app.db", "./shop@/app.db", "file:shop@/app.db", "shop/app.db", "shop(1)/app.db", "me@home/app.db"} {
		a, err := database.ParseAddress(&cli.App{DSN: file})
		require.NoError(t, err, file)
		require.Equal(t, dialect.SQLite.Name, a.Dialect.Name, file)
	}
}
