// Package metrics has a real Prometheus scrape a real member.
package metrics

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/member"
	"github.com/pollux-ha/pollux/tests/parts"
)

const (
	limit         = 90 * time.Second
	rules         = "../../../contrib/prometheus/rules.yml"
	dashboardFile = "../../../contrib/grafana/pollux.json"
	page          = "../../../docs/metrics.md"
)

// eventually polls until ok returns "", and otherwise fails with its last result.
func eventually(t *testing.T, what string, ok func() string) {
	t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) { // a poll, not a wait
		why := ok()
		if why == "" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %v: %s", what, limit, why)
		}
	}
}

// host runs a member with a guest at work.
func host(t *testing.T) (*config.Config, *console.Client) {
	t.Helper()
	dir, err := os.MkdirTemp("", "px") // short: sockets have short paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	cfg := config.Config{
		Name: "a", StateDir: filepath.Join(dir, "state"), RunDir: filepath.Join(dir, "run"),
		ClusterAddress: parts.Address(t), GossipAddress: parts.Address(t), ReplicationAddress: "127.0.0.1", APIAddress: parts.Address(t),
		Log: config.Log{Level: "error"}, Shutdown: config.Shutdown{Guests: config.ShutdownStay}, Program: []string{os.Args[0]},
	}.WithDefaults()
	if _, err := member.Init(&cfg); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- member.Program{Version: "test"}.RunHost(ctx, &cfg) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	c := console.NewClient(cfg.Socket())
	eventually(t, "the member is ready", func() string {
		s, err := c.Status(t.Context())
		if err != nil || !s.Quorum.Healthy {
			return fmt.Sprint(s, err)
		}
		return ""
	})
	spec := raftstate.Spec{Hosts: []string{"a"}, Kernel: "builtin:ledger", MemoryBytes: 1 << 20, CPUs: 1, Disks: []raftstate.DiskSpec{{SizeBytes: 4096}}}
	if _, err := c.Create(t.Context(), console.CreateRequest{Name: "db", Spec: spec, Start: true}); err != nil {
		t.Fatal(err)
	}
	return &cfg, c
}

// prometheus runs one with the configuration of the manual, and returns where it answers.
func prometheus(t *testing.T, cfg *config.Config, token string) string {
	t.Helper()
	manual, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	shown := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(manual)
	if shown == nil {
		t.Fatal("the manual shows no configuration")
	}
	dir, ca := t.TempDir(), filepath.Join(cfg.PKIDir(), "ca.crt")
	text := strings.NewReplacer(
		"/etc/prometheus/pollux.token", filepath.Join(dir, "token"), "/etc/prometheus/pollux-ca.crt", ca,
		"/etc/prometheus/pollux-rules.yml", filepath.Join(dir, "rules.yml"), "10.77.1.1:7702", cfg.APIAddress,
	).Replace(string(shown[1]))
	text = "   global: {scrape_interval: 1s, evaluation_interval: 1s}\n" + text
	alerts, err := os.ReadFile(rules)
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{"token": []byte(token + "\n"), "rules.yml": alerts, "prometheus.yml": []byte(text)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	address := parts.Address(t)
	var logged bytes.Buffer
	p := exec.CommandContext(t.Context(), "prometheus", "--config.file="+filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path="+filepath.Join(dir, "data"),
		"--web.listen-address="+address, "--log.level=warn")
	p.Stdout, p.Stderr = &logged, &logged
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.Process.Kill()
		_ = p.Wait()
		if t.Failed() {
			t.Logf("prometheus: %s", logged.String())
		}
	})
	return "http://" + address
}

// query asks Prometheus, and returns the values of an expression.
func query(t *testing.T, at, expr string) (values []string, err error) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, at+"/api/v1/query?query="+url.QueryEscape(expr), nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var answer struct {
		Error string
		Data  struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Error != "" {
		return nil, fmt.Errorf("%s %w", answer.Error, err)
	}
	for _, r := range answer.Data.Result {
		if text, ok := r.Value[1].(string); ok && text != "NaN" {
			values = append(values, text)
		}
	}
	return values, nil
}

// shown are the expressions of the dashboard, with everything chosen.
func shown(t *testing.T) (all []string) {
	t.Helper()
	b, err := os.ReadFile(dashboardFile)
	if err != nil {
		t.Fatal(err)
	}
	var d struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(b, &d); err != nil {
		t.Fatal(err)
	}
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			all = append(all, strings.NewReplacer("$cluster", ".*", "$guest", ".*", "$__rate_interval", "1m").Replace(target.Expr))
		}
	}
	if len(all) < 15 {
		t.Fatalf("the dashboard has %d expressions", len(all))
	}
	return all
}

func TestPrometheus(t *testing.T) {
	parts.Need(t, "prometheus", "promtool")
	cfg, client := host(t)
	user, err := client.AddUser(t.Context(), console.AddUserRequest{Name: "prometheus", Role: auth.Viewer})
	if err != nil {
		t.Fatal(err)
	}
	at := prometheus(t, cfg, user.Token)
	has := func(expr string) {
		t.Helper()
		eventually(t, expr, func() string {
			if values, err := query(t, at, expr); err != nil || len(values) == 0 {
				return fmt.Sprintf("%v %v", values, err)
			}
			return ""
		})
	}
	has("up == 1")
	for _, expr := range shown(t) {
		has(expr)
	}

	// Every metric in the manual is present, except those for what this guest lacks: a replica that is being synced, an
	// objective, and copies of any kind. The tests of package api have a guest with all of these.
	copies := regexp.MustCompile(`^pollux_(guest_(snapshot|disk_job|backup|export|drill)|site_(copy|standby))_`)
	manual, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?m)^\\| `(pollux_[a-z_]+)` \\| ([a-z]+)").FindAllSubmatch(manual, -1) {
		switch name := string(m[1]); {
		case name == "pollux_guest_filled_ratio", name == "pollux_guest_month_objective_seconds", name == "pollux_guest_month_objective_left_seconds":
		case copies.MatchString(name):
		case strings.HasPrefix(name, "pollux_collector_"): // this cluster has none
		case name == "pollux_reserve_enough", strings.HasPrefix(name, "pollux_loss_"), strings.HasPrefix(name, "pollux_host_guest_memory_"): // nor three hosts
		case name == "pollux_unacknowledged_incidents", name == "pollux_guest_failover_timestamp_seconds":
			has("absent(" + name + ")") // nothing has failed here; member/incidentmetric_test.go checks them after a failover
		case string(m[2]) == "histogram":
			has(name + "_count")
		default:
			has(name)
		}
	}

	// A new cluster has an alarm: its CA's key was not copied. Prometheus is about to raise its own.
	has(`ALERTS{alertname=~"PolluxAct|PolluxCareful"}`)
	has(`pollux:guest_ready:max{guest="db"}`)

	// The plots of the console have the same guest.
	eventually(t, "series", func() string {
		s, err := client.Series(t.Context(), "db", 5)
		if err != nil {
			return err.Error()
		}
		for _, name := range []string{"epochs_per_second", "pause_ms", "added_latency_ms", "dirty_bytes_per_second", "stream_bytes_per_second", "memory_bytes"} {
			known := 0.0
			for _, v := range s.Values[name] {
				if v != nil {
					known = *v
				}
			}
			if known <= 0 {
				return name + " has no values yet"
			}
		}
		return ""
	})
}

func TestRules(t *testing.T) {
	parts.Need(t, "promtool")
	c := exec.CommandContext(t.Context(), "promtool", "test", "rules", "rules_test.yml")
	c.Dir = filepath.Dir(rules)
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
