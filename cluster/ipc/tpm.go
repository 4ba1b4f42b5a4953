package ipc

import (
	"cmp"
	"fmt"
	"os/exec"
)

// DefaultSWTPM is where the swtpm package installs its binary.
const DefaultSWTPM = "/usr/bin/swtpm"

// FindSWTPM returns the path of the TPM emulator, or an error if this host has none. named is the configured path, if
// any.
func FindSWTPM(named string) (string, error) {
	path := cmp.Or(named, DefaultSWTPM)
	if _, err := exec.LookPath(path); err != nil {
		return "", fmt.Errorf("the guest has a TPM, and there is no %s to run it: install the package swtpm (`apt install swtpm`)", path)
	}
	return path, nil
}
