// Package mac draws the addresses of new network cards.
package mac

import (
	"crypto/rand"
	"net"
)

// New is a locally administered unicast address. 40 random bits keep guests of one network apart without a register of addresses.
func New() net.HardwareAddr {
	address := net.HardwareAddr{0x02, 0, 0, 0, 0, 0}
	rand.Read(address[1:])
	return address
}
