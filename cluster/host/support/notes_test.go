package support

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/maintenance"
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

// A sentence that introduces a note in other words would leak it into support bundles.
func TestNotesInEverySentenceAreWithheld(t *testing.T) {
	source, err := os.ReadFile("../../../audit/opinfo/table.go")
	if err != nil {
		t.Fatal(err)
	}
	clauses := regexp.MustCompile(`\[[^\]]*\{note\}`).FindAllString(string(source), -1)
	for _, clause := range clauses {
		if !noteInSentence.MatchString(clause) {
			t.Errorf("noteInSentence does not match %q", clause)
		}
	}
	if len(clauses) == 0 {
		t.Error("no operation has a note")
	}
}
