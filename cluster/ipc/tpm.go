package ipc

import (
	"cmp"
	"fmt"
	"os/exec"
)

// DefaultSWTPM is where the package swtpm has its program.
const DefaultSWTPM = "/usr/bin/swtpm"

// FindSWTPM returns the program that carries out the commands of guests' TPMs, or says that this host has none. named is the configuration's.
func FindSWTPM(named string) (string, error) {
	path := cmp.Or(named, DefaultSWTPM)
	if _, err := exec.LookPath(path); err != nil {
		return "", fmt.Errorf("the guest has a TPM, and there is no %s to run it: install the package swtpm (`apt install swtpm`)", path)
	}
	return path, nil
}
