package supervisor

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// checkAddresses sets a note if the guest can't be protected through this host because its replication network is down.
// Guests start and run without that network, and are protected once it is back.
func (k *Supervisor) checkAddresses(a raftstate.Assignment) {
	why := ""
	if a.Mode == raftstate.Solo && len(a.Spec.Hosts) > 1 && len(k.Processes()) > 0 {
		why = missingAddresses(k.host.Config.ReplicationAddresses)
	}
	switch note, _ := k.Note(); {
	case why != "" && note == "":
		k.SetNote(why)
	case why == "" && k.addressProblem != "" && note == k.addressProblem:
		k.SetNote("")
	}
	k.addressProblem = why
}

// missingAddresses returns a message if this host currently has none of the replication addresses, and "" otherwise.
func missingAddresses(addresses []string) string {
	for _, address := range addresses {
		c, err := net.ListenPacket("udp", net.JoinHostPort(address, "0"))
		if err == nil {
			c.Close()
		}
		if !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return ""
		}
	}
	if len(addresses) == 0 {
		return ""
	}
	return fmt.Sprintf("no local interface has %s (replication_address), possibly because the link has no carrier; the guest is protected once the address is up",
		strings.Join(addresses, " or "))
}
