package setup

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
)

func addr(s string) []netip.Addr { return []netip.Addr{netip.MustParseAddr(s)} }

var (
	lo       = Link{Name: "docker0", Bridge: true, Up: true, Addresses: addr("172.17.0.1")}
	nic      = Link{Name: "eno1", Up: true, Outward: true, Addresses: addr("10.0.0.5")}
	cable    = Link{Name: "eno2", Up: true, Addresses: addr("192.168.9.1")}
	cable2   = Link{Name: "eno3", Up: true, Addresses: addr("192.168.10.1")}
	unused   = Link{Name: "eno4", Addresses: addr("192.168.11.1")}
	br0      = Link{Name: "br0", Bridge: true, Up: true, Outward: true, Ports: []string{"eno1"}, Addresses: addr("10.0.0.5")}
	dmz      = Link{Name: "dmz", Bridge: true, Up: true, Ports: []string{"eno5"}}
	plainNIC = Link{Name: "eno1", Up: true}
)

func TestPropose(t *testing.T) {
	for name, c := range map[string]struct {
		host    string
		links   []Link
		options Options
		want    config.Config
		advice  string
		err     string
	}{
		"a server with a bridge and a cable": {
			host: "EHR-1.example.org", links: []Link{lo, plainNIC, cable, dmz, br0, unused},
			want: config.Config{
				Name: "ehr-1", ClusterAddress: "10.0.0.5:7700", GossipAddress: "10.0.0.5:7701", APIAddress: "10.0.0.5:7702",
				ReplicationAddress: "192.168.9.1", Bridges: map[string]string{"lan": "br0", "dmz": "dmz"},
			},
		},
		"another bridge has the name of the guests' network": {
			host: "a", links: []Link{{Name: "lan", Bridge: true, Up: true}, br0}, advice: "shares the network",
			want: config.Config{
				Name: "a", ClusterAddress: "10.0.0.5:7700", GossipAddress: "10.0.0.5:7701", APIAddress: "10.0.0.5:7702",
				ReplicationAddress: "10.0.0.5", Bridges: map[string]string{"br0": "br0", "lan": "lan"},
			},
		},
		"one NIC, and no bridge": {
			host: "a", links: []Link{lo, nic}, advice: "no bridge",
			want: config.Config{Name: "a", ClusterAddress: "10.0.0.5:7700", GossipAddress: "10.0.0.5:7701", APIAddress: "10.0.0.5:7702", ReplicationAddress: "10.0.0.5"},
		},
		"two cables": {
			host: "a", links: []Link{br0, cable, cable2}, advice: "same order",
			want: config.Config{
				Name: "a", ClusterAddress: "10.0.0.5:7700", GossipAddress: "10.0.0.5:7701", APIAddress: "10.0.0.5:7702",
				ReplicationAddresses: []string{"192.168.9.1", "192.168.10.1"}, Bridges: map[string]string{"lan": "br0"},
			},
		},
		"a witness": {
			host: "w", links: []Link{nic, cable}, options: Options{Witness: true, NoAPI: true},
			want: config.Config{Name: "w", ClusterAddress: "10.0.0.5:7700", GossipAddress: "10.0.0.5:7701"},
		},
		"an isolated site": {
			host: "a", links: []Link{cable}, options: Options{NoAPI: true}, advice: "shares the network",
			want: config.Config{Name: "a", ClusterAddress: "192.168.9.1:7700", GossipAddress: "192.168.9.1:7701", ReplicationAddress: "192.168.9.1"},
		},
		"as the operator specifies": {
			host: "a", links: []Link{nic, cable, dmz, br0}, options: Options{Name: "x", Address: "192.168.9.1", Replication: []string{"10.0.0.5"}, Bridges: []string{"VM Network=dmz", "br0"}},
			want: config.Config{
				Name: "x", ClusterAddress: "192.168.9.1:7700", GossipAddress: "192.168.9.1:7701", APIAddress: "192.168.9.1:7702",
				ReplicationAddress: "10.0.0.5", Bridges: map[string]string{"VM Network": "dmz", "br0": "br0"},
			},
		},
		"the first host is not where the default route leads": {
			host: "b", links: []Link{nic, cable, cable2}, options: Options{From: "192.168.9.1"}, advice: "no bridge",
			want: config.Config{
				Name: "b", ClusterAddress: "192.168.9.1:7700", GossipAddress: "192.168.9.1:7701", APIAddress: "192.168.9.1:7702", ReplicationAddress: "192.168.10.1",
			},
		},
		"IPv6 alone": {
			host: "w", links: []Link{{Name: "eno1", Up: true, Outward: true, Addresses: addr("2001:db8::5")}}, options: Options{Witness: true, From: "nonsense"},
			want: config.Config{Name: "w", ClusterAddress: "[2001:db8::5]:7700", GossipAddress: "[2001:db8::5]:7701", APIAddress: "[2001:db8::5]:7702"},
		},
		"a name that can't be one": {host: "my_host", links: []Link{nic}, err: "--name"},
		"no network":               {host: "a", links: []Link{plainNIC, lo}, err: "--address"},
		"another host's address":   {host: "a", links: []Link{nic}, options: Options{Address: "10.0.0.6"}, err: "available: 10.0.0.5"},
		"no address":               {host: "a", links: []Link{nic}, options: Options{Replication: []string{"eno1"}}, err: "--replication"},
		"a bridge that is none":    {host: "a", links: []Link{nic, br0}, options: Options{Bridges: []string{"eno1"}}, err: "available: br0"},
		"one network twice":        {host: "a", links: []Link{nic, br0, dmz}, options: Options{Bridges: []string{"br0", "lan=dmz"}}, err: "two bridges"},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := Propose(c.host, c.links, c.options)
			if c.err != "" {
				if err == nil || !strings.Contains(err.Error(), c.err) {
					t.Errorf("%+v %v", p, err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(p.Config, c.want) {
				t.Errorf("%+v\nwanted\n%+v", p.Config, c.want)
			}
			if advice := strings.Join(p.Advice, "\n"); !strings.Contains(advice, c.advice) {
				t.Errorf("advice: %s", advice)
			}
			// What is written is what was proposed.
			path := filepath.Join(t.TempDir(), "etc", "pollux.toml")
			if err := Write(path, Text(p.Config)); err != nil {
				t.Fatal(err)
			}
			read, err := config.Load(path)
			if want := c.want.WithDefaults(); err != nil || len(read.Warnings) > 0 || !reflect.DeepEqual(*read, want) {
				t.Errorf("the file has %+v, %v\nwanted\n%+v", read, err, want)
			}
		})
	}
}

// A configuration that sets something stays. One that a package has brought, in which all is a comment, is none.
func TestWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pollux.toml")
	for text, stays := range map[string]bool{"# name = \"a\"\n\n": false, "# a\nname = \"old\"\n": true, "": false} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := Write(path, []byte("name = \"new\"\n"))
		now, _ := os.ReadFile(path)
		if errors.Is(err, ErrExists) != stays || (string(now) == text) != stays {
			t.Errorf("%q has become %q: %v", text, now, err)
		}
	}
}

func TestLinks(t *testing.T) {
	links, err := Links()
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range links {
		for _, a := range l.Addresses {
			if l.Name == "lo" || a.IsLoopback() || a.IsLinkLocalUnicast() {
				t.Errorf("others can't reach %s of %s", a, l.Name)
			}
		}
	}
}

func TestAByteOrderMarkSetsNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pollux.toml")
	if err := os.WriteFile(path, []byte("\ufeff# a comment\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if set, err := IsSet(path); set || err != nil {
		t.Error(set, err)
	}
}
