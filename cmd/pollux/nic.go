package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// describeNIC returns a NIC's line in the details of a guest.
func describeNIC(number int, n raftstate.NetSpec, addresses []string) string {
	text := fmt.Sprintf("NIC %d: %s on %s", number, n.MAC, n.Bridge)
	if n.VLAN != 0 {
		text += fmt.Sprintf(", VLAN %d", n.VLAN)
	} else if n.IsTrunk() {
		text += ", trunk (all VLANs)"
	}
	if n.Model.Stored() != "" {
		text += ", " + string(n.Model)
	}
	if n.Pulled {
		text += ", disconnected"
	}
	if len(addresses) > 0 {
		text += "; IP " + strings.Join(addresses, ", ")
	}
	return text
}

// parseModel parses model=NAME in the options of a NIC.
func parseModel(o map[string]string) (raftstate.NICModel, error) {
	text, given := o["model"]
	if !given {
		return "", nil
	}
	model, err := raftstate.ParseNICModel(text)
	if err != nil {
		return "", fmt.Errorf("model=%s: %w", text, err)
	}
	if _, uso := o["uso"]; model == raftstate.NICE1000 && (uso || cmp.Or(o["queues"], "1") != "1") {
		return "", errors.New("queues and uso need model=virtio")
	}
	return model.Stored(), nil
}

// nicChanges parses --net-model and --mac of `guest set`.
func nicChanges(models, macs []string) (changes []raftstate.NICChange, err error) {
	for _, s := range models {
		n, text, err := parseNumbered("--net-model", s, raftstate.MaxNets, "0=e1000")
		if err != nil {
			return nil, err
		}
		model, err := raftstate.ParseNICModel(text)
		if err != nil {
			return nil, usagef("--net-model %s: %w", s, err)
		}
		changes = append(changes, raftstate.NICChange{Card: n, Model: model})
	}
	for _, s := range macs {
		n, text, err := parseNumbered("--mac", s, raftstate.MaxNets, "0=02:00:00:12:34:56")
		if err != nil {
			return nil, err
		}
		nic, err := makeNet("", text)
		if err != nil {
			return nil, usagef("--mac %s: %w", s, err)
		}
		changes = append(changes, raftstate.NICChange{Card: n, MAC: nic.MAC})
	}
	return changes, nil
}
