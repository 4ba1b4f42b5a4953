package ipc

import "github.com/google/uuid"

// machines is the name space of guests' UUIDs.
var machines = uuid.MustParse("1f6d275a-8b0e-4c1d-9a33-5e70d48602cb")

// MachineUUID is the UUID of a guest that was given none. Both of its hosts come to the same, and so does every version.
func MachineUUID(cluster, guest string) string {
	return uuid.NewSHA1(machines, []byte(cluster+"/"+guest)).String()
}
