package support

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/judge/maintenance"
)

func TestNotesInRecords(t *testing.T) {
	const note = "SECRET) \"SECRET\"; once it is done:\nSECRET"
	for _, detail := range []map[string]any{
		{"reason": "kept: " + maintenance.Host{Name: "b", Note: note}.Text()},
		{"error": maintenance.Host{Name: "b", By: "kept (sudo)", Note: note}.Text()},
		{"what": "accepted", "name": "kept", "reason": note},
		{"what": "kept", "for": note},
	} {
		line, _ := json.Marshal(map[string]any{"detail": detail, "for": "1.5s"})
		got := Log(line)
		if strings.Contains(got, "SECRET") || !strings.Contains(got, "kept") || !strings.Contains(got, "1.5s") || Log([]byte(got)) != got {
			t.Errorf("%s\nbecomes %s", line, got)
		}
	}
}
