package engine_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
)

func TestA14_EngineOfAVersion(t *testing.T) {
	for version, want := range map[string]string{
		"CockroachDB CCL v25.4.0 (x86_64-pc-linux-gnu)":          "CockroachDB",
		"PostgreSQL 15.12-YB-2.25.2.0-b0 on x86_64-pc-linux-gnu": "YugabyteDB",
		"8.0.11-TiDB-v8.5.6": "TiDB",
		"8.0.40-Vitess":      "Vitess",
		"8.0.23-PlanetScale": "Vitess",

		"PostgreSQL 15.14 (Debian 15.14-0+deb12u1) on x86_64-pc-linux-gnu, compiled by gcc (Debian 12.2.0-14) 12.2.0, 64-bit": "",
		"PostgreSQL 18.0 on x86_64-windows, compiled by msvc-19.44.35217, 64-bit":                                             "",

		"8.4.3":                      "",
		"8.0.36-28":                  "",
		"8.0.31-google":              "",
		"10.11.14-MariaDB-0+deb12u2": "",
		"":                           "",
	} {
		assert.Equal(t, want, engine.Unsupported(version), version)
	}
}
