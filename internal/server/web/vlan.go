package web

import (
	"cmp"
	"strings"

	"github.com/pollux-ha/pollux/cluster/pact"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/base/mac"
)

// vlanInput is the VLAN field of a form's i-th NIC.
func vlanInput(i int, value string) input {
	return input{Name: "vlan", ID: numbered("vlan", i), Label: "VLAN ID", Value: value, Help: "1 to 4094. Empty: none"}
}

// parseVLAN reads that field.
func parseVLAN(text string) (int, error) {
	return pact.ParseVLAN(cmp.Or(strings.TrimSpace(text), pact.NoVLAN))
}

// setNetworks reads the list of networks in the hardware form. It shows each NIC's VLAN, so a bridge without one removes the VLAN.
func setNetworks(g *console.Guest, q *formValues, h *pact.Hardware) {
	for i, network := range q.list("bridges") {
		n := pact.NetSpec{MAC: mac.New().String(), Model: pact.NICModel(nicModel(g)).Short()}
		if err := n.MoveTo(network); err != nil {
			q.reject("%s", err.Error())
		}
		if i >= len(g.Spec.Nets) {
			h.AddCards = append(h.AddCards, n)
			continue
		}
		change := pact.CardChange{Card: i, Bridge: n.Bridge}
		if n.VLAN != g.Spec.Nets[i].VLAN { // otherwise the form would need cluster level 4
			change.VLAN = &n.VLAN
		}
		h.Cards = append(h.Cards, change)
	}
}
