package supervisor

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// tellAddresses notes why a guest can't be protected by way of this host for now: its network for checkpoints is away. Guests start and run
// without it, and are protected once it is back.
func (k *Supervisor) tellAddresses(a raftstate.Assignment) {
	why := ""
	if a.Mode == raftstate.Solo && len(a.Spec.Hosts) > 1 && len(k.Processes()) > 0 {
		why = unreachable(k.host.Config.ReplicationAddresses)
	}
	switch note, _ := k.Noted(); {
	case why != "" && note == "":
		k.SetNote(why)
	case why == "" && k.away != "" && note == k.away:
		k.SetNote("")
	}
	k.away = why
}

// unreachable says that this machine has none of the addresses for checkpoint streams at the moment; "": it has one.
func unreachable(addresses []string) string {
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
