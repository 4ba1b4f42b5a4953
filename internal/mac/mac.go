// Package mac generates MAC addresses for new NICs.
package mac

import (
	"crypto/rand"
	"net"
)

// New returns a random, locally administered unicast address. Its 40 random bits make collisions unlikely without a
// registry.
func New() net.HardwareAddr {
	address := net.HardwareAddr{0x02, 0, 0, 0, 0, 0}
	rand.Read(address[1:])
	return address
}
