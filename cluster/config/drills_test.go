package config

import (
	"strings"
	"testing"
)

func TestCommandsOfDrills(t *testing.T) {
	for _, c := range []struct {
		name string
		argv []string
		want string
	}{{"ehr-sql", []string{"/usr/bin/psql", "-l"}, ""}, {"ehr-sql", []string{"psql"}, "absolute path"}, {"ehr-sql", nil, "absolute path"}, {"EHR SQL", []string{"/bin/true"}, "a probe's name"}} {
		err := Drills{Commands: map[string][]string{c.name: c.argv}}.validate()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s = %q: %v", c.name, c.argv, err)
		}
	}
}
