package config

import (
	"fmt"
	"maps"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// ineffectiveSettings finds settings that have no effect, because of other settings or their absence. They are only
// warnings, because a configuration that an earlier version accepted must stay valid. A setting that equals its default
// is not reported.
func (c Config) ineffectiveSettings() (warnings []string) {
	d := c.WithDefaults()
	unset := Config{}.WithDefaults()
	warnIf := func(set bool, format string, a ...any) {
		if set {
			warnings = append(warnings, fmt.Sprintf(format, a...))
		}
	}
	warnIf(filepath.Clean(d.StateDir) == filepath.Clean(d.RunDir), "state_dir and run_dir are both %q: use separate directories, because run_dir may be emptied at boot", d.RunDir)
	for _, dir := range c.Files.Dumps {
		warnIf(within(dir, d.StateDir) || within(dir, d.RunDir), "files.dumps: %s is reserved for Pollux, so no dump can be written there", dir)
	}
	for _, dir := range c.Files.Boot {
		warnIf(within(dir, d.RunDir), "files.boot: %s is reserved for Pollux, so no guest can boot from there", dir)
	}
	here := loopback(c.ClusterAddress)
	warnIf(here != loopback(c.GossipAddress), "one of cluster_address and gossip_address is a loopback address (%s, %s), which other members can't reach", c.ClusterAddress, c.GossipAddress)
	for _, a := range d.ReplicationAddresses {
		warnIf(!here && net.ParseIP(a).IsLoopback(), "replication_address: %s is a loopback address, so no guest can be replicated to it", a)
	}
	f := c.Fencing
	warnIf(f.Watchdog == "" && d.Fencing.WatchdogTimeout != unset.Fencing.WatchdogTimeout, "fencing.watchdog_timeout has no effect without fencing.watchdog")
	warnIf(len(f.Hosts) == 0 && d.Fencing.Patience != unset.Fencing.Patience, "fencing.patience has no effect without a [fencing.hosts.NAME]")
	warnIf(c.Flapping.Off && (d.Flapping.Faults != unset.Flapping.Faults || d.Flapping.Within != unset.Flapping.Within), "flapping.faults and flapping.within have no effect, since flapping.off = true")
	warnIf(c.Network.Off && (len(c.Network.Probe) > 0 || d.Network.Patience != unset.Network.Patience), "network.probe and network.patience have no effect, since network.off = true")
	p, q := d.Predict, unset.Predict
	p.Off = false
	warnIf(c.Predict.Off && p != q, "the other keys of [predict] have no effect, since predict.off = true")
	warnIf(c.DataPlane.Confine == "off" && (len(c.DataPlane.Without) > 0 || c.DataPlane.Strict), "dataplane.without and dataplane.strict have no effect, since dataplane.confine = \"off\"")
	warnIf(slices.ContainsFunc(c.Peers, func(p string) bool { return samePort(p, c.ClusterAddress) }), "peers: %s is this member's own address: specify other members' cluster_address", c.ClusterAddress)

	l, o := c.Login.LDAP, c.Login.OIDC
	warnIf(len(l.URLs) == 0 && (l.CAFile != "" || l.BindDN != "" || l.SecretsFile != "" || l.UserFilter != "" && l.UserFilter != unset.Login.LDAP.UserFilter || l.GroupFilter != ""),
		"[login.ldap] has no effect without urls, the directory's servers")
	od, ou := d.Login.OIDC, unset.Login.OIDC
	warnIf(o.Issuer == "" && (o.SecretsFile != "" || o.CAFile != "" || len(o.Scopes) > 0 || od.Button != ou.Button || od.NameClaim != ou.NameClaim || od.RolesClaim != ou.RolesClaim),
		"[login.oidc] has no effect without issuer, the provider's address")
	for _, text := range l.URLs {
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		warnIf(u.Scheme == "ldap" && u.Port() == "636", "login.ldap.urls: %q: on port 636 directories expect TLS from the start: write ldaps://%s", text, u.Host)
		warnIf(u.Scheme == "ldaps" && u.Port() == "389", "login.ldap.urls: %q: on port 389 directories expect StartTLS: write ldap://%s", text, u.Host)
		warnIf(strings.Trim(u.Path, "/") != "" || u.RawQuery != "", "login.ldap.urls: %q: the part after the server is ignored: use base and user_filter instead", text)
	}
	return append(warnings, c.ineffectiveProbes()...)
}

// ineffectiveProbes finds [network] probes under a name that no guest uses for that network.
func (c Config) ineffectiveProbes() (warnings []string) {
	for _, probe := range slices.Sorted(maps.Keys(c.Network.Probe)) {
		bridge, _, _ := strings.Cut(probe, "/") // without the VLAN
		if _, ok := c.Bridges[bridge]; ok {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(c.Bridges)) {
			if c.Bridges[name] == bridge {
				warnings = append(warnings, fmt.Sprintf("network.probe.%s: guests know this bridge as %q, by [bridges]: write that name here", probe, name))
				break
			}
		}
	}
	return warnings
}

// unusualDurations warns of durations that are probably unintended, such as seconds instead of milliseconds. They are
// still used as given.
func (c Config) unusualDurations() (warnings []string) {
	t := c.Timeouts
	for _, k := range []struct {
		key         string
		v           Duration
		least, most time.Duration
		effect      string // what the duration controls
	}{
		{"timeouts.raft_heartbeat", t.RaftHeartbeat, 0, 30 * time.Second, "it is the time to detect a lost leader, during which the cluster can't make decisions"},
		{"timeouts.raft_election", t.RaftElection, 0, time.Minute, "it is the time an election may take, during which the cluster can't make decisions"},
		{"timeouts.standby", t.Standby, time.Second, time.Hour, "it is the delay before an unreachable voter is replaced"},
		{"timeouts.propose", t.Propose, 50 * time.Millisecond, time.Minute, "it is the time after which an operation's outcome is reported as unknown"},
		{"timeouts.stop", t.Stop, 5 * time.Second, 24 * time.Hour, "it is the time after which a guest that is shutting down is forced off"},
		{"timeouts.silence", t.Silence, 20 * time.Millisecond, 30 * time.Second, "it is the time after which a host counts as unreachable and its guests may fail over"},
		{"fencing.patience", c.Fencing.Patience, 500 * time.Millisecond, time.Hour, "it is the delay before an unresponsive host is powered off"},
		{"flapping.within", c.Flapping.Within, 10 * time.Second, 30 * 24 * time.Hour, "it is the window in which faults are counted"},
		{"network.patience", c.Network.Patience, 500 * time.Millisecond, time.Hour, "it is the delay before guests are evacuated from a host that lost their network"},
		{"shutdown.within", c.Shutdown.Within, time.Second, time.Hour, "it is the time allowed for switchovers when the daemon stops"},
		{"predict.within", c.Predict.Within, time.Minute, 366 * 24 * time.Hour, "it is the window in which memory errors are counted"},
	} {
		if v := k.v.D(); v > 0 && (v < k.least || k.most < v) {
			warnings = append(warnings, fmt.Sprintf("%s = %q is unusual: %s. Is the unit right?", k.key, k.v, k.effect))
		}
	}
	return warnings
}

// within reports whether path is dir or lexically below it.
func within(path, dir string) bool {
	way, err := filepath.Rel(dir, path)
	return err == nil && way != ".." && !strings.HasPrefix(way, "../")
}

// loopback reports whether a host:port address is a loopback address.
func loopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && net.ParseIP(host).IsLoopback()
}

// samePort reports whether two host:port addresses are equal, however they are written.
func samePort(a, b string) bool {
	ipA, portA, errA := net.SplitHostPort(a)
	ipB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil {
		return false
	}
	return net.ParseIP(ipA).Equal(net.ParseIP(ipB)) && strings.TrimLeft(portA, "0") == strings.TrimLeft(portB, "0")
}
