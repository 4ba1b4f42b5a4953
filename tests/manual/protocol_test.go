package manual

import (
	"regexp"
	"strings"
	"testing"
)

// The protocol page explains every state of a replica, and every command that determines who runs a guest or may take
// it over.
func TestProtocolPageIsComplete(t *testing.T) {
	sources := files(t, ".go", ".md")
	page := sources["docs/protocol.md"]
	constants := func(file, kind string) map[string]string {
		all := map[string]string{}
		for _, c := range regexp.MustCompile(`(?m)^\t(\w+) +`+kind+` *= "([a-z-]+)"`).FindAllStringSubmatch(sources[file], -1) {
			all[c[1]] = c[2]
		}
		if len(all) < 5 {
			t.Errorf("%s has only %d constants of the type %s", file, len(all), kind)
		}
		return all
	}
	for _, state := range constants("replica/replicafsm/replicafsm.go", "State") {
		if !strings.Contains(page, "\n| "+state+" | ") {
			t.Errorf("no table has a row for a replica that is %s", state)
		}
	}
	settings := regexp.MustCompile(`^(Create|Delete|Set\w+|QuarantineHost|Readmit|NoOp)$`)
	for command := range constants("cluster/raftstate/raftstate.go", "Kind") {
		if !settings.MatchString(command) && !regexp.MustCompile("\n\\| `"+command+"(\\{\\w\\})?` \\| ").MatchString(page) {
			t.Errorf("no table has a row for the command %s", command)
		}
	}
}
