package support

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLog(t *testing.T) {
	for line, kept := range map[string]string{
		`{"msg":"fencing","host":"b","detail":"SECRET","pid":18446744073709551615}`:                   `"host":"b","msg":"fencing","pid":18446744073709551615`,
		`{"kind":"operator","detail":{"what":"create","spec":{"cmdline":"SECRET"},"new":["SECRET"]}}`: `"what":"create"`,
		`{"msg":"not delivered","receiver":"chat","error":"401: SECRET"}`:                             `"receiver":"chat"`,
		`{"error":"Post \"https://u:SECRET@chat.example/hooks/SECRET?k=SECRET\": refused"}`:           `https://chat.example/(withheld)\": refused`,
		`{"error":"bad token pollux-api1.SECRETSECRETSECRETSECRET"}`:                                  "bad token",
		`{"error":"-----BEGIN EC PRIVATE KEY-----\nSECRET"}`:                                          "error",
		`{"msg":"cut off","cmdline":"SECRET`:                                                          Withheld,
		`pollux: bad key AGE-SECRET-KEY-1SECRET, password=SECRET`:                                     "pollux: bad key",
		`<5>[0.0] Kernel command line: netroot=iscsi:u:SECRET@target`:                                 "Kernel command line",
		"\tpollux/vmm/machine.go:120 +0x1d":                                                           "vmm/machine.go:120",
		"SECRET" + strings.Repeat("x", maxLineBytes):                                                  Withheld,
	} {
		if got := Log([]byte(line)); strings.Contains(got, "SECRET") || !strings.Contains(got, kept) {
			t.Errorf("%.100s\nbecomes %.100s", line, got)
		}
	}
	if got := kernelParameters("ro netroot=iscsi:u:SECRET@t intel_iommu=on kvm.nx_huge_pages=off"); got != "intel_iommu=on kvm.nx_huge_pages=off" {
		t.Errorf("kernel parameters: %q", got)
	}
	if got := mounts("//u:SECRET@nas/b /mnt cifs password=SECRET 0 0\n/dev/sda2 / xfs rw 0 0\n"); got != "/mnt cifs\n/ xfs /dev/sda2 rw\n" {
		t.Errorf("mounts: %q", got)
	}
}

// An invalid configuration may be why the daemon is down, and may have passwords where none are allowed.
func TestAnInvalidConfiguration(t *testing.T) {
	const file = `name = "a"
state_dir = "/srv/pollux" # SECRET
unknown = "SECRET"
[bridges]
lan = "br7"
password = "SECRET"
[drills.commands]
db = ["/usr/bin/mysql", "-pSECRET"]
[fencing.hosts.b]
agent = "/usr/sbin/fence_ipmilan"
parameters = { ip = "10.0.0.2", passwd = "SECRET", hexadecimal_kg = "SECRET" }
[[fencing.hosts.c.levels]]
devices = [ { agent = "/usr/sbin/fence_apc", parameters = { plug = "3", x = "SECRET" } } ]
[login.ldap]
urls = ["ldaps://u:SECRET@dc1.example"]
`
	for _, rest := range []string{"", "bind_dn = SECRET\n"} {
		path := filepath.Join(t.TempDir(), "pollux.toml")
		if err := os.WriteFile(path, []byte(file+rest), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := LoadConfig(path)
		if err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("the error is %v", err)
		}
		text, err := Config(cfg)
		if err != nil || strings.Contains(text, "SECRET") {
			t.Errorf("%v\n%s", err, text)
		}
		for _, want := range []string{"/srv/pollux", "br7", "fence_ipmilan", "10.0.0.2", "fence_apc", "ldaps://dc1.example", "hexadecimal_kg"} {
			if !strings.Contains(text, want) {
				t.Errorf("%q is missing", want)
			}
		}
	}
}

func TestLimits(t *testing.T) {
	long := strings.Repeat("a line\n", maxFileBytes) + "the newest\n"
	var sources []source
	for range MaxMemberBytes/maxFileBytes + 1 {
		sources = append(sources, source{"long.log", func(context.Context) (string, error) { return long, nil }})
	}
	part, total := gather(t.Context(), sources), 0
	for _, f := range part.Files {
		if total += len(f.Text); len(f.Text) > maxFileBytes || !strings.HasSuffix(f.Text, "the newest\n") {
			t.Errorf("a file has %d bytes, or lacks its end", len(f.Text))
		}
	}
	if total == 0 || total > MaxMemberBytes || len(part.Missing) != 1 {
		t.Errorf("%d bytes, missing: %q", total, part.Missing)
	}
}

func TestASourceThatHangs(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	part := gather(ctx, []source{{"disk.txt", func(context.Context) (string, error) {
		cancel()
		<-t.Context().Done()
		return "", nil
	}}})
	if len(part.Missing) != 1 || part.Missing[0] != "disk.txt: timed out" {
		t.Errorf("missing: %q", part.Missing)
	}
}
