package config

import (
	"strings"
	"testing"
	"time"
)

const signsTables = `
[network]
patience = "8s"
probe = { lan = "10.0.0.1" }
[predict]
correctable_errors = 100
`

func TestSigns(t *testing.T) {
	c, err := Parse([]byte(good + signsTables))
	if err != nil {
		t.Fatal(err)
	}
	if c.Network.Patience.D() != 8*time.Second || c.Network.Probe["lan"].String() != "10.0.0.1" {
		t.Errorf("%+v", c.Network)
	}
	if c.Predict != (Predict{CorrectableErrors: 100, UncorrectableErrors: DefaultUncorrectableErrors, Within: DefaultPredictWithin}) {
		t.Errorf("%+v", c.Predict)
	}
	for name, tc := range map[string]struct{ from, to, want string }{
		"skipped network": {`"8s"`, "\"8s\"\nskip_peer_test = [\"lan/5000\"]", "network.skip_peer_test"},
		"patience":        {`"8s"`, `"-8s"`, "network.patience"},
		"a name":          {`"10.0.0.1"`, `"gateway"`, "gateway"},
		"IPv6":            {`"10.0.0.1"`, `"fe80::1"`, "network.probe.lan"},
		"nobody":          {`"10.0.0.1"`, `"0.0.0.0"`, "network.probe.lan"},
		"fewer":           {`= 100`, `= -1`, "predict"},
		"no time":         {`= 100`, "= 100\nwithin = \"-1h\"", "predict"},
		"no number":       {`= 100`, `= "many"`, "correctable_errors"},
		"misspelled":      {`correctable_errors`, `corrected_errors`, "allowed in [predict]: off, correctable_errors"},
	} {
		if _, err := Parse([]byte(good + strings.Replace(signsTables, tc.from, tc.to, 1))); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, expected %q", name, err, tc.want)
		}
	}
}
