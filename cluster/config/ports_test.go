package config

import (
	"strings"
	"testing"
)

func TestReplicationPorts(t *testing.T) {
	const top = "name = \"a\"\ncluster_address = \"10.0.0.1:7700\"\ngossip_address = \"10.0.0.1:7701\"\nreplication_address = \"10.0.0.1\"\n"
	for _, c := range []struct{ line, ports, warning, refusal string }{
		{ports: DefaultReplicationPorts},
		{line: `replication_ports = "9000-9099"`, ports: "9000-9099"},
		{line: `replication_ports = "7701-7999"`, ports: "7701-7999", warning: "gossip_address: port 7701 is in replication_ports"},
		{line: `api_address = "10.0.0.1:28600"`, ports: DefaultReplicationPorts, warning: "api_address: port 28600 is in replication_ports"},
		{line: `api_address = "10.0.9.1:28600"`, ports: DefaultReplicationPorts},
		{line: `replication_ports = "9000:9099"`, refusal: `replication_ports = "9000:9099": specify the first and last port`},
		{line: `replication_ports = 9000`, refusal: `key "replication_ports"`},
	} {
		got, err := Parse([]byte(top + c.line))
		if err != nil || c.refusal != "" {
			if err == nil || c.refusal == "" || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: %v, want %q", c.line, err, c.refusal)
			}
			continue
		}
		warnings := strings.Join(got.Warnings, "\n")
		if got.Ports().String() != c.ports || !strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" {
			t.Errorf("%s: ports %v, warnings %q", c.line, got.Ports(), warnings)
		}
	}
}
