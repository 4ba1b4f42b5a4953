package main

import (
	"reflect"
	"testing"
)

func TestResultOptions(t *testing.T) {
	for _, c := range []struct {
		args, inHost []string
		wanted       []results
	}{
		{args: []string{"--quick", "--only", "P2b"}, inHost: []string{"--quick", "--only", "P2b"}},
		{
			args:   []string{"--profile", "out/p", "--quick", "--plots=here"},
			inHost: []string{"--profile", "/results/profile", "--quick", "--plots", "/results/plots"},
			wanted: []results{{"/results/profile", "out/p"}, {"/results/plots", "here"}},
		},
		{args: []string{"--profile"}, inHost: []string{"--profile"}}, // the command reports what is missing
	} {
		if inHost, wanted := resultOptions(c.args); !reflect.DeepEqual(inHost, c.inHost) || !reflect.DeepEqual(wanted, c.wanted) {
			t.Errorf("%q: %q, %v", c.args, inHost, wanted)
		}
	}
}
