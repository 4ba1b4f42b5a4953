package setup

import (
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
)

const evaluatedConfig = `
name = "a"
cluster_address = "10.77.1.1:7700"
gossip_address = "10.77.1.1:7701"
replication_address = "10.77.2.1"
`

func TestEvaluate(t *testing.T) {
	host := Facts{Joined: true, Name: "a", Role: pki.RoleHost, Others: []string{"b", "w"}, FirstPort: 32768, LastPort: 60999, Own: map[string]netip.Prefix{
		"10.77.1.1": netip.MustParsePrefix("10.77.1.1/24"), "10.77.2.1": netip.MustParsePrefix("10.77.2.1/24"), "10.77.2.9": netip.MustParsePrefix("10.77.2.9/24"),
	}}
	for name, c := range map[string]struct {
		text  string // behind, or in place of, what is usual
		role  pki.Role
		facts func(*Facts)
		wrong [2]string // a key, and what is wrong with what it names
		want  string    // E: an error, W: a warning, L: addresses that are missing; "" nothing
	}{
		"all is there":                    {},
		"renamed with its host":           {facts: func(f *Facts) { f.Name = "old" }, want: `E certificate is "old"`},
		"the other daemon":                {role: pki.RoleWitness, want: "E run `pollux host`"},
		"the certificate can't be read":   {facts: func(f *Facts) { f.Name, f.Role = "", "" }},
		"moved":                           {facts: func(f *Facts) { f.Lacks = []string{"10.77.1.1"} }, want: "E cluster_address 10.77.1.1:7700 is not a local address; available: 10.77\nE gossip_address"},
		"its network is away":             {text: "api_address = \"10.9.0.1:7702\"", facts: func(f *Facts) { f.Lacks = []string{"10.9.0.1"} }, want: "W API and web console are not remotely reachable"},
		"moved, and removed":              {facts: func(f *Facts) { f.Lacks, f.Excluded = []string{"10.77.1.1"}, true }},
		"for another machine":             {facts: func(f *Facts) { *f = Facts{Lacks: []string{"10.77.1.1", "10.77.2.1"}} }, want: "L 10.77.1.1 10.77.2.1"},
		"the port is in use":              {facts: func(f *Facts) { f.Taken = []string{"10.77.1.1:7701"} }, want: "E gossip_address 10.77.1.1:7701 is in use"},
		"the cable is out":                {facts: func(f *Facts) { f.Lacks = []string{"10.77.2.1"} }, want: "W unprotected until this is fixed"},
		"a file in the way":               {wrong: [2]string{"run_dir", "/run is not a directory"}, want: "E run_dir: /run is not"},
		"state in memory":                 {facts: func(f *Facts) { f.Volatile = true }, want: "W state_dir"},
		"ephemeral replication ports":     {text: "replication_ports = \"32000-32999\"", want: "W replication_ports = \"32000-32999\" has ephemeral ports"},
		"an ephemeral port":               {text: "api_address = \"10.77.1.1:40000\"", want: "W api_address: port 40000 is ephemeral"},
		"a socket that is too long":       {text: "run_dir = \"/" + strings.Repeat("r", 100) + "\"", want: "E shorter run_dir"},
		"guests' sockets that are":        {text: "run_dir = \"/" + strings.Repeat("r", 70) + "\"", want: "W more than 6 characters"},
		"an unknown host":                 {text: "[fencing.hosts.c]\nagent = \"/a\"", want: "W fencing.hosts.c: unknown member c. Known members: b, w"},
		"a host before it joins":          {text: "[fencing.hosts.c]\nagent = \"/a\"", facts: func(f *Facts) { f.Others = nil }},
		"no agent":                        {text: "[fencing.hosts.b]\nagent = \"/a\"", wrong: [2]string{"fencing.hosts.b", "no such file"}, want: "W fencing.hosts.b: no such file"},
		"no bridge":                       {text: "[bridges]\nlan = \"br0\"", wrong: [2]string{"bridges.lan", "no bridge"}, want: "W bridges.lan: no bridge"},
		"a probe that always answers":     {text: "[network]\nprobe = { lan = \"10.77.1.1\" }", want: "W network.probe.lan"},
		"what the file alone shows":       {text: "[flapping]\noff = true\nfaults = 9", want: "W flapping"},
		"a host without an address":       {text: "-", want: "E replication_address is not set"},
		"a witness":                       {text: "-", facts: func(f *Facts) { f.Role = pki.RoleWitness }},
		"a witness with a host's setting": {text: "[shutdown]\nguests = \"stay\"\n[bridges]\nlan = \"br0\"", facts: func(f *Facts) { f.Role = pki.RoleWitness }, wrong: [2]string{"bridges.lan", "no bridge"}, want: "W replication_address has no effect on a witness\nW [bridges]\nW [shutdown]"},
		"people with guests' numbers":     {text: "[dataplane]\nfirst_user = 1000", facts: func(f *Facts) { f.Accounts = []string{"jane"} }, want: "W dataplane.first_user = 1000: jane"},
		"two links on one cable":          {text: "-replication_addresses = [\"10.77.2.1\", \"10.77.2.9\"]", want: "W 10.77.2.1 and 10.77.2.9 are in the same subnet and may be routed over"},
	} {
		t.Run(name, func(t *testing.T) {
			text := evaluatedConfig + c.text
			if rest, without := strings.CutPrefix(c.text, "-"); without {
				text = strings.Replace(evaluatedConfig, `replication_address = "10.77.2.1"`, rest, 1)
			}
			cfg, err := config.Parse([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			f := host
			if c.facts != nil {
				c.facts(&f)
			}
			f.Wrong = map[Named]string{}
			for _, n := range append(files(cfg), directories(cfg)...) {
				if n.key == c.wrong[0] {
					f.Wrong[n] = c.wrong[1]
				}
			}
			v := Check(cfg, c.role, f)
			var got []string
			for _, e := range v.Errors {
				got = append(got, "E "+e)
			}
			for _, w := range v.Warnings {
				got = append(got, "W "+w)
			}
			if len(v.Lacks) > 0 {
				got = append(got, "L "+strings.Join(v.Lacks, " "))
			}
			want := strings.FieldsFunc(c.want, func(r rune) bool { return r == '\n' })
			if len(got) != len(want) {
				t.Fatalf("%q, want %q", got, want)
			}
			for i := range want {
				if got[i][0] != want[i][0] || !strings.Contains(got[i], want[i][2:]) {
					t.Errorf("%q, want %q", got[i], want[i])
				}
			}
		})
	}
}

func TestAccounts(t *testing.T) {
	const passwd, subuid = "root:x:0:0:root:/root:/bin/bash\njane:x:1000:1000::/home/jane:/bin/sh\nbad\n", "jane:100000:65536\n"
	for _, c := range []struct {
		file  string
		first uint32
		want  string
	}{{passwd, 1000, "jane"}, {passwd, 1001, ""}, {subuid, 65536, "jane"}, {subuid, 165535, "jane"}, {subuid, 165536, ""}, {subuid, config.DefaultFirstUser, ""}} {
		if got := strings.Join(accounts(c.file, c.first), " "); got != c.want {
			t.Errorf("from %d on: %q, want %q", c.first, got, c.want)
		}
	}
}

// Look finds what is there, and what is not.
func TestInspect(t *testing.T) {
	dir, err := os.MkdirTemp("", "px") // short: a socket lies in it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	open, locked := filepath.Join(dir, "open"), filepath.Join(dir, "locked")
	for path, mode := range map[string]os.FileMode{open: 0o644, locked: 0o600} {
		if err := os.WriteFile(path, []byte("password=x\n"), mode); err != nil {
			t.Fatal(err)
		}
	}
	c := config.Config{
		Name: "a", StateDir: filepath.Join(dir, "state"), RunDir: filepath.Join(open, "run"), ClusterAddress: taken.Addr().String(), GossipAddress: "192.0.2.1:7701",
		ReplicationAddress: "127.0.0.1", Bridges: map[string]string{"lan": "nobridge0"}, Files: config.Files{Boot: []string{dir, open}},
		Fencing: config.Fencing{Hosts: map[string]config.FenceDevice{"b": {Agent: locked, SecretsFile: open}, "c": {Agent: "/bin/sh", SecretsFile: locked}}},
	}.WithDefaults()
	f := GatherFacts(t.Context(), &c)
	if f.Joined || f.Name != "" || !slices.Equal(f.Lacks, []string{"192.0.2.1"}) || !slices.Equal(f.Taken, []string{c.ClusterAddress}) || !f.Own["127.0.0.1"].IsValid() {
		t.Errorf("%+v", f)
	}
	if w := slices.Collect(maps.Values(f.Wrong)); len(w) != 1 || w[0] != open+" is not a directory" { // the rest is checked on the host that the file is for
		t.Errorf("%q", w)
	}
	here := c
	here.GossipAddress = "127.0.0.1:7701"
	if f := GatherFacts(t.Context(), &here); f.Joined || f.Wrong[Named{"bridges.lan", "nobridge0", aBridge, true}] == "" {
		t.Errorf("a new machine that has all addresses: %+v", f)
	}
	if _, _, err := pki.Found(c.PKIDir(), "old"); err != nil {
		t.Fatal(err)
	}
	f = GatherFacts(t.Context(), &c)
	if !f.Joined || f.Excluded || f.Name != "old" || f.Role != pki.RoleHost {
		t.Errorf("%+v", f)
	}
	var got []string
	for n, why := range f.Wrong {
		got = append(got, n.key+" "+why)
	}
	slices.Sort(got)
	want := []string{
		`bridges.lan .*no bridge "nobridge0" \(for "lan"\)`, "files.boot .*open is not a directory", "fencing.hosts.b .*chmod 600", "fencing.hosts.b .*locked is not executable", "run_dir ",
	}
	if len(got) != len(want) || slices.ContainsFunc(want, func(w string) bool { return !slices.ContainsFunc(got, regexp.MustCompile(w).MatchString) }) {
		t.Errorf("%q, want %q", got, want)
	}
}
