package uplink

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// netfilterSysctls names, for each kind of frame, the setting that passes bridged frames to the filter for routed
// packets. All are enabled once the module br_netfilter is loaded, as container engines do.
var netfilterSysctls = map[Traffic]string{
	ARP: "bridge-nf-call-arptables", IPv4: "bridge-nf-call-iptables", IPv6: "bridge-nf-call-ip6tables",
}

// chain is an nf_tables chain that sees bridged frames. Chains of iptables and ebtables are in nf_tables too, except in
// their legacy versions.
type chain struct {
	family      uint8
	table, name string
	drops       bool // its policy drops what no rule accepts
}

// families has the names of nf_tables' address families, as nft writes them.
var families = map[uint8]string{unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6", unix.NFPROTO_ARP: "arp", unix.NFPROTO_BRIDGE: "bridge"}

func (c chain) sees(kind Traffic) bool {
	switch c.family {
	case unix.NFPROTO_INET:
		return kind != ARP
	case unix.NFPROTO_IPV4:
		return kind == IPv4
	case unix.NFPROTO_IPV6:
		return kind == IPv6
	case unix.NFPROTO_ARP:
		return kind == ARP
	}
	return false
}

// Filter explains what on this host drops bridged frames of a kind, and what to do about it.
func Filter(bridge string, kind Traffic) string {
	setting, err := os.ReadFile("/proc/sys/net/bridge/" + netfilterSysctls[kind])
	chains, _ := forwardChains() // without the chains the answer is less specific
	return explainDrop(bridge, kind, err == nil && strings.TrimSpace(string(setting)) != "0", chains)
}

// explainDrop names the likeliest cause. A chain whose policy drops frames is likelier than a rule in another chain.
func explainDrop(bridge string, kind Traffic, callsNetfilter bool, chains []chain) string {
	find := func(drops bool, sees func(chain) bool) string {
		found := slices.DeleteFunc(slices.Clone(chains), func(c chain) bool { return c.drops != drops || !sees(c) })
		if len(found) == 0 || !drops && len(found) > 1 { // the rule may be in any of these chains
			return ""
		}
		c := found[0]
		where := fmt.Sprintf("the chain %s of nftables' table %s %s", c.name, families[c.family], c.table)
		if drops {
			return where + " drops what no rule accepts"
		}
		return "a rule of " + where + " drops them"
	}
	ofBridges := func(c chain) bool { return c.family == unix.NFPROTO_BRIDGE }
	ofHost := func(c chain) bool { return callsNetfilter && c.sees(kind) }

	dropped := fmt.Sprintf("%s frames are dropped on their way over the bridge: ", kind)
	if cause := find(true, ofBridges); cause != "" {
		return dropped + cause + ": accept them there"
	}
	if callsNetfilter {
		cause := cmp.Or(find(true, ofHost), find(false, ofHost), "the host's packet filter (iptables, nftables) drops them")
		return fmt.Sprintf("%s%s, and sees bridged frames because net.bridge.%s is 1: set that to 0, or accept there what comes from %s and goes to %s",
			dropped, cause, netfilterSysctls[kind], bridge, bridge)
	}
	if cause := find(false, ofBridges); cause != "" {
		return dropped + cause + ": accept them there"
	}
	return dropped + "check `ebtables -L`, `nft list ruleset` and `bridge vlan`"
}

// forwardChains lists the base chains through which forwarded frames and packets go.
func forwardChains() ([]chain, error) {
	request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETCHAIN, unix.NLM_F_DUMP)
	request.AddData(&nl.Nfgenmsg{NfgenFamily: unix.NFPROTO_UNSPEC})
	answers, err := request.Execute(unix.NETLINK_NETFILTER, 0)
	if err != nil {
		return nil, fmt.Errorf("list the chains of nftables: %w", err)
	}
	var all []chain
	for _, answer := range answers {
		if len(answer) < nl.SizeofNfgenmsg {
			continue
		}
		attrs, err := attributes(answer[nl.SizeofNfgenmsg:])
		if err != nil {
			return nil, fmt.Errorf("read a chain of nftables: %w", err)
		}
		hook, err := attributes(attrs[unix.NFTA_CHAIN_HOOK])
		number := hook[unix.NFTA_HOOK_HOOKNUM]
		if err != nil || len(number) != 4 {
			continue // not a base chain
		}
		const forward, drop = 2, 0 // NF_INET_FORWARD, which is the same for bridges and ARP; NF_DROP
		c := chain{family: answer[0], table: nl.BytesToString(attrs[unix.NFTA_CHAIN_TABLE]), name: nl.BytesToString(attrs[unix.NFTA_CHAIN_NAME])}
		if policy := attrs[unix.NFTA_CHAIN_POLICY]; len(policy) == 4 {
			c.drops = binary.BigEndian.Uint32(policy) == drop
		}
		if families[c.family] != "" && binary.BigEndian.Uint32(number) == forward {
			all = append(all, c)
		}
	}
	return all, nil
}
