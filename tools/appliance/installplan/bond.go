package installplan

import (
	"fmt"
	"slices"
)

const (
	activeBackup = "active-backup"
	lacp         = "802.3ad"
)

// nicKeys are the answers that name NICs, in the order in which they are asked. Several NICs in one answer form a bond.
var nicKeys = []Key{MainNIC, GuestNIC, ReplicationNIC}

func (a Answers) bonded() bool {
	return slices.ContainsFunc(nicKeys, func(key Key) bool { return len(splitList(a[key])) > 1 })
}

// findNICs resolves a list of NIC names or MAC addresses.
func (m Machine) findNICs(text string) (all []NIC, err error) {
	for _, name := range splitList(text) {
		c, err := m.findNIC(name)
		if err != nil {
			return nil, err
		}
		if slices.Contains(all, c) {
			return nil, fmt.Errorf("%s is listed twice: a bond needs different NICs", c.Name)
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, invalid(text, "NIC: enter its name or MAC address")
	}
	return all, nil
}

func checkBondMode(text string, _ Answers, _ Machine) error {
	if text != activeBackup && text != lacp {
		return invalid(text, "bond mode: use "+activeBackup+", or "+lacp+" if the switch ports use LACP")
	}
	return nil
}

// uplink is a NIC or a bond.
type uplink struct {
	mac   string
	match string // the start of its .network file
	files []File // that create a bond
}

func matchNIC(c NIC) string        { return "[Match]\nPermanentMACAddress=" + c.MAC + "\n\n[Network]\n" }
func matchName(name string) string { return "[Match]\nName=" + name + "\n\n[Network]\n" }

// uplinkOf returns the zero value for an answer that was left out.
func uplinkOf(key Key, a Answers, m Machine) uplink {
	nics, _ := m.findNICs(a[key]) // already validated
	switch len(nics) {
	case 0:
		return uplink{}
	case 1:
		return uplink{mac: nics[0].MAC, match: matchNIC(nics[0])}
	}
	name, mode := fmt.Sprint("bond", slices.Index(nicKeys, key)), activeBackup
	if a[BondMode] == lacp {
		mode = lacp + "\nLACPTransmitRate=fast\nTransmitHashPolicy=layer3+4"
	}
	// Without MACAddress, systemd would generate one that no DHCP reservation matches.
	files := []File{networkFile("05-"+name+".netdev",
		"[NetDev]\nName="+name+"\nKind=bond\nMACAddress="+nics[0].MAC+"\n\n[Bond]\nMode="+mode+"\nMIIMonitorSec=100ms\n")}
	for i, c := range nics {
		files = append(files, networkFile(fmt.Sprintf("05-%s-port%d.network", name, i), matchNIC(c)+"Bond="+name+"\n"+notRequired))
	}
	return uplink{mac: nics[0].MAC, match: matchName(name), files: files}
}
