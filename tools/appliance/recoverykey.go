package appliance

import (
	"crypto/rand"
	"fmt"
	"math/big"
	"strings"
)

// newRecoveryKey returns 48 random digits (159 bits) in groups of six.
func newRecoveryKey() string {
	groups := make([]string, 8)
	for i := range groups {
		n, _ := rand.Int(rand.Reader, big.NewInt(1e6)) // rand.Reader never fails
		groups[i] = fmt.Sprintf("%06d", n)
	}
	return strings.Join(groups, "-")
}

// clearScreen also clears the scrollback.
const clearScreen = "\x1b[H\x1b[2J\x1b[3J"

// recoveryKey shows a new key, and returns it once the operator has typed it from a saved copy.
func (in *Installer) recoveryKey() (string, error) {
	key := newRecoveryKey()
	for {
		in.printf("\nRecovery key: %s\n\nIf the TPM is cleared or replaced, only this key unlocks the disk. Store it outside this cluster.\n", key)
		if _, err := in.line("Press Enter when you have saved it"); err != nil {
			return "", err
		}
		in.printf(clearScreen)
		typed, err := in.line("Type the recovery key from your copy, with hyphens")
		if err != nil {
			return "", err
		}
		if typed == key {
			in.printf(clearScreen)
			return key, nil
		}
		in.printf("  the key does not match: check your copy\n")
	}
}
