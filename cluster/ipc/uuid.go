package ipc

import (
	"cmp"

	"github.com/google/uuid"
)

// uuidNamespace is the namespace of guests' UUIDs.
var uuidNamespace = uuid.MustParse("1f6d275a-8b0e-4c1d-9a33-5e70d48602cb")

// MachineUUID returns the default UUID of a guest. It is the same on both hosts and in every version.
func MachineUUID(cluster, guest string) string {
	return uuid.NewSHA1(uuidNamespace, []byte(cluster+"/"+guest)).String()
}

// IdentitySeed returns the guest's raftstate.Assignment.IdentitySeed.
func (c *ProcessConfig) IdentitySeed() string { return cmp.Or(c.Seed, c.Guest) }
