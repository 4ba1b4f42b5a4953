package member

import (
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/volume"
)

// switchOn gives every key of a configuration that is empty, of its sections too, a value of values. One that is missing there gets
// the least that is something; a text has no such value, and has to be there.
func switchOn(t *testing.T, v reflect.Value, at string, values map[string]any) {
	t.Helper()
	for i := range v.NumField() {
		key, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("toml"), ",")
		f := v.Field(i)
		given, known := values[at+key]
		switch {
		case key == "-" || key == "off": // not in the file; and what has this key is on without it
		case f.Kind() == reflect.Struct:
			switchOn(t, f, at+key+".", values)
		case !f.IsZero():
		case known:
			f.Set(reflect.ValueOf(given))
		case f.Type() == reflect.TypeFor[config.Duration]():
			f.SetInt(int64(time.Second))
		case f.Kind() == reflect.Bool:
			f.SetBool(true)
		case f.CanInt():
			f.SetInt(1)
		case f.CanUint():
			f.SetUint(1)
		default:
			t.Errorf("the configuration has a key %s%s: give it a value here that switches on what it is for", at, key)
		}
	}
}

// A daemon comes back to a guest that has gone on without it, and finds everything in its configuration that there is.
func TestADaemonWithEverySectionFindsItsGuests(t *testing.T) {
	t.Parallel()
	a := founder(t)
	joinAs(t, a, "b", "host")
	a.eventually("b is there", func() bool {
		s, err := a.client.Status(t.Context())
		return err == nil && alive(s) == 2
	})
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	runs := func(g *console.Guest) bool {
		return g.Mode == raftstate.Protected && g.Primary == "a" && len(g.Processes) == 2
	}
	pid := process(a.sees("protected", runs), "a").PID
	a.stop()

	file := func(name string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, nil, 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	retries, secrets := 0, filepath.Join(t.TempDir(), "secrets")
	if err := os.WriteFile(secrets, []byte("password=p\nclient_secret=s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	chain, key := file("fullchain.pem"), file("privkey.pem")
	newSiteCertificate(t, chain, key, "pollux-a.example.org")
	switchOn(t, reflect.ValueOf(a.cfg).Elem(), "", map[string]any{
		"events.witness_url":            "http://" + freeAddress(t),
		"events.witness_key":            "witness.example/w1+1eadf073+BFDYWOCYXsx/YEGKrwzFq1h/QsJXCohAlanozKzQ9lRc",
		"placement.room":                "north",
		"placement.labels":              []string{"licensed"},
		"peers":                         []string{freeAddress(t)},
		"api_address":                   freeAddress(t),
		"api_name":                      "pollux-a.example.org",
		"api_certificate_file":          chain,
		"api_key_file":                  key,
		"bridges":                       map[string]string{"lan": "br-lan"},
		"storage":                       map[string]string{"bulk": filepath.Dir(file(volume.Marker))},
		"s3":                            config.Buckets{"vault": {Endpoint: "https://" + freeAddress(t), Bucket: "pollux", CredentialsFile: file("credentials")}},
		"drills.commands":               map[string][]string{"ready": {"/bin/true"}},
		"firmware.code":                 file("OVMF_CODE_4M.fd"),
		"firmware.vars":                 file("OVMF_VARS_4M.fd"),
		"firmware.bios":                 file("bios-256k.bin"),
		"firmware.vga_bios":             file("vgabios-ramfb.bin"),
		"firmware.swtpm":                file("swtpm"),
		"dataplane.without":             []string{"limits"},
		"dataplane.delta_cache_mib":     64,
		"dataplane.journal_bytes":       int64(128 << 20),
		"dataplane.trust_block_devices": true,
		"files.boot":                    []string{"/srv"},
		"files.dumps":                   []string{"/srv"},
		"fencing.hosts":                 map[string]config.FenceDevice{"b": {Agent: "/bin/false", Action: "off", Timeout: config.Duration(time.Second), Retries: &retries}},
		"fencing.watchdog":              file("watchdog"), // it takes what it is fed
		"network.probe":                 map[string]netip.Addr{"lan": netip.MustParseAddr("127.0.0.1")},
		"network.skip_peer_test":        []string{"lan/20"},
		"timeouts.stream_heartbeat":     config.Duration(50 * time.Millisecond),
		// No user logs in, so neither is contacted.
		"login.ldap.urls":         []string{"ldaps://127.0.0.1:1"},
		"login.ldap.ca_file":      file("ldap.crt"),
		"login.ldap.bind_dn":      "cn=pollux,dc=example",
		"login.ldap.secrets_file": secrets,
		"login.ldap.base":         "dc=example",
		"login.ldap.group_filter": "(member={dn})",
		"login.ldap.roles":        map[string]auth.Role{"cn=night,dc=example": auth.Operator},
		"login.oidc.issuer":       "https://127.0.0.1:1",
		"login.oidc.client_id":    "pollux",
		"login.oidc.secrets_file": secrets,
		"login.oidc.ca_file":      file("oidc.crt"),
		"login.oidc.scopes":       []string{"groups"},
		"login.oidc.roles":        map[string]auth.Role{"night": auth.Operator},
	})
	if err := a.cfg.Validate(); err != nil {
		t.Fatalf("what this test switches on does not go together: %v", err)
	}
	for range 3 {
		a.start()
		if now := process(a.sees("the guest as it was", runs), "a").PID; now != pid {
			t.Fatalf("another process: %d, was %d", now, pid)
		}
		a.stop()
	}
}
