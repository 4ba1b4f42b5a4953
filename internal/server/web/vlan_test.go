package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestAGuestIsCreatedOnAVLAN(t *testing.T) {
	site := invented.Calm()
	typed := url.Values{"name": {"ehr"}, "memory": {"1"}, "cpus": {"1"}, "disk": {"40"}, "net": {"", "lan"}, "vlan": {"", "4095"}, "host": {"a"}, "copy": {"b"}, "boot": {"disk"}}
	if a := post(New(site, nil), "/create", typed); a.Code != http.StatusBadRequest || !strings.Contains(a.Body.String(), "VLAN ID from 1 to 4094") || len(site.Orders()) != 0 {
		t.Fatal(a.Code, a.Body)
	}
	typed["vlan"][1] = " 20 "
	post(New(site, nil), "/create", typed)
	if all := site.Orders(); len(all) != 1 || all[0].Body["spec"].(invented.M)["nets"].([]any)[0].(invented.M)["vlan"] != 20.0 {
		t.Fatal(all)
	}
}

func TestVLANsInTheHardwareForm(t *testing.T) {
	g := &console.Guest{Spec: pact.Spec{Nets: []pact.NetSpec{{Bridge: "lan", VLAN: 20}, {Bridge: "lan", VLAN: 30}, {Bridge: "dmz"}}}}
	if got := bridges(g); got != "lan/20, lan/30, dmz" {
		t.Errorf("the form shows %q", got)
	}
	q := &formValues{Values: url.Values{"bridges": {"lan/20, lan, dmz/7, lan/40"}}}
	h := hardware(g, q).Hardware
	if c := h.Cards; q.err != nil || c[0].VLAN != nil || *c[1].VLAN != 0 || *c[2].VLAN != 7 || h.AddCards[0].Network() != "lan/40" {
		t.Errorf("%+v, %v", h, q.err)
	}
	q.Set("bridges", "lan/x")
	if hardware(g, q); q.err == nil {
		t.Error("an invalid VLAN is accepted")
	}
}
