package checkpoint

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// The page that specifies the format has a row for each kind of frame, and no other kinds.
func TestEveryKindIsSpecified(t *testing.T) {
	page, err := os.ReadFile("../docs/wire-format.md")
	if err != nil {
		t.Fatal(err)
	}
	specified := map[frameKind]string{}
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+) \| ([a-z ]+) \|`).FindAllStringSubmatch(string(page), -1) {
		n, err := strconv.ParseUint(row[1], 10, 8)
		if err != nil {
			t.Fatal(err)
		}
		if other := specified[frameKind(n)]; other != "" {
			t.Errorf("kind %d is both %q and %q", n, other, row[2])
		}
		specified[frameKind(n)] = row[2]
	}
	for n := range 256 {
		k := frameKind(n)
		_, err := parseMessage(k, nil)
		known := k.isEpochPart() || err == nil || !strings.Contains(err.Error(), "unknown frame kind")
		if name := specified[k]; known != (name != "") {
			t.Errorf("kind %d: the decoder knows it: %t; its name in docs/wire-format.md: %q", k, known, name)
		}
	}
}
