package mysqlserver

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClustersAndRequiredSettings(t *testing.T) {
	galera := func(wait string) Settings {
		return Settings{"wsrep_on": "ON", "wsrep_provider": "LIBGALERA_SMM.SO", "wsrep_sync_wait": wait}
	}
	group := func(name, single, level string) Settings {
		return Settings{"group_replication_group_name": name, "group_replication_single_primary_mode": single, "group_replication_consistency": level}
	}
	for _, c := range []struct {
		settings Settings
		cluster  Cluster
		remedy   string
	}{
		{Settings{"wsrep_on": "OFF", "wsrep_provider": "NONE", "wsrep_sync_wait": "0"}, "", ""},
		{Settings{"wsrep_on": "ON", "wsrep_provider": "NONE", "wsrep_sync_wait": "0"}, "", ""},
		{Settings{"group_replication_consistency": "EVENTUAL"}, "", ""},
		{group("", "ON", "EVENTUAL"), "", ""}, // the plugin is loaded but not configured
		{galera("0"), Galera, "wsrep_sync_wait=1"},
		{galera("6"), Galera, "wsrep_sync_wait=7"},
		{galera("1"), Galera, ""},
		{galera("15"), Galera, ""},
		{group("G", "OFF", "BEFORE_ON_PRIMARY_FAILOVER"), MultiPrimary, "group_replication_consistency='BEFORE'"},
		{group("G", "OFF", "AFTER"), MultiPrimary, "group_replication_consistency='BEFORE'"},
		{group("G", "OFF", "BEFORE"), MultiPrimary, ""},
		{group("G", "OFF", "BEFORE_AND_AFTER"), MultiPrimary, ""},
		{group("G", "ON", "EVENTUAL"), SinglePrimary, "group_replication_consistency='BEFORE_ON_PRIMARY_FAILOVER'"},
		{group("G", "ON", "BEFORE_ON_PRIMARY_FAILOVER"), SinglePrimary, ""},
		{Settings{"log_bin": "ON", "binlog_format": "STATEMENT"}, "", "binlog_format to ROW"},
		{Settings{"log_bin": "OFF", "binlog_format": "STATEMENT"}, "", ""},
		{Settings{"log_bin": "ON", "binlog_format": "MIXED"}, "", ""},
	} {
		require.Equal(t, c.cluster, c.settings.Cluster(), c.settings)
		problems := c.settings.Problems()
		if c.remedy == "" {
			require.Empty(t, problems, c.settings)
			continue
		}

		require.Len(t, problems, 1, c.settings)
		require.Contains(t, problems[0].Remedy, c.remedy)
	}
}
