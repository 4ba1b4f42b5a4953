package api

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestSettingTexts(t *testing.T) {
	oneNIC := []raftstate.NetSpec{{}}
	cases := map[string]struct {
		good map[string]raftstate.Spec
		bad  []string
	}{
		"mode": {map[string]raftstate.Spec{"checkpoints": {}, "lockstep": {Mode: raftstate.Lockstep}}, []string{"fast"}},
		"on-slow-replica": {map[string]raftstate.Spec{"throttle": {}, "drop=10s": {DropReplicaMS: 10_000}, "drop=1m30s": {DropReplicaMS: 90_000}},
			[]string{"", "drop", "drop=", "drop=10", "drop=10ms", "drop=-5s", "drop=1000h", "10s"}},
		"stop-timeout": {map[string]raftstate.Spec{"default": {}, "1s": {StopMS: 1000}, "2.5s": {StopMS: 2500}, "5m": {StopMS: 300_000}, "24h": {StopMS: 86_400_000}},
			[]string{"", "0s", "999ms", "-5m", "25h", "300", "1193047h"}},
		"start-after":    {map[string]raftstate.Spec{"none": {}, "a,b": {StartAfter: []string{"a", "b"}}}, nil},
		"on-panic":       {map[string]raftstate.Spec{"keep": {OnPanic: raftstate.PanicKeep}}, []string{"", "explode"}},
		"on-poweroff":    {map[string]raftstate.Spec{"stop": {}, "restart": {OnPoweroff: raftstate.PoweroffRestart}}, []string{"", "keep"}},
		"restart-delay":  {map[string]raftstate.Spec{"default": {}, "30s": {RestartDelayMS: 30000}}, []string{"", "0s", "999ms", "25h", "10"}},
		"switch-control": {map[string]raftstate.Spec{"off": {Nets: oneNIC}, "on": {Nets: []raftstate.NetSpec{{SwitchControl: true}}}}, []string{"", "perhaps"}},
	}
	for _, s := range Settings {
		if len(cases[s.Flag].good) == 0 {
			t.Errorf("%s has no test case", s.Flag)
		}
		for text, want := range cases[s.Flag].good {
			check := func(x SettingSyntax, text string) {
				value, err := x.Parse(text)
				if err != nil {
					t.Fatalf("%s %q: %v", s.Flag, text, err)
				}
				got, refused := raftstate.Assignment{Spec: raftstate.Spec{Nets: oneNIC[:len(want.Nets)]}}.Preview(value.Command)
				if refused != "" || fmt.Sprint(got) != fmt.Sprint(want) {
					t.Errorf("%s %q: %+v %s", s.Flag, text, got, refused)
				}
			}
			check(s.Text, text)
			check(s.Text, s.Text.Format(want))
			check(s.FormText, s.FormText.Format(want))
		}
		for _, text := range cases[s.Flag].bad {
			if _, err := s.Text.Parse(text); err == nil {
				t.Errorf("%s accepts %q", s.Flag, text)
			}
		}
	}
}

func TestGeneratedSettings(t *testing.T) {
	const path, head = "docs/guests.md", "| setting | values | default | meaning |"
	old, err := os.ReadFile("../../" + path)
	before, rest, found := strings.Cut(string(old), head)
	if !found {
		t.Fatalf("%s has no table of settings: %v", path, err)
	}
	_, after, _ := strings.Cut(rest, "\n\n")
	page := []byte(before + head + "\n|---|---|---|---|\n")
	for _, s := range Settings {
		page = fmt.Appendf(page, "| `--%s` | `%s` | `%s` | %s |\n", s.Flag, strings.ReplaceAll(s.Text.Values, "|", "`, `"), s.Text.Format(raftstate.Spec{}), s.Help)
	}
	generated(t, path, append(page, "\n"+after...))
}
